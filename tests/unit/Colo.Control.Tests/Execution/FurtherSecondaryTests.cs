using Colo.Contracts;

namespace Colo.Control.Tests.Execution;

/// <summary>Volumes with three copies, with real agents and a real NBD client.</summary>
public sealed class FurtherSecondaryTests
{
    [Fact]
    public async Task Every_write_survives_the_loss_of_two_primaries_in_a_row()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync(nodes: 3);
        await volume.UntilCopiesAsync(3);
        for (byte pattern = 1; pattern <= 2; pattern++)
        {
            await volume.UntilAsync(r => r.Status.Phase == VolumePhase.Protected, "the volume can fail over");
            await Guest.WriteAsync(volume.GuestUri(), pattern);
            string former = volume.Record.Primary;

            await volume[former].KillAsync();

            await volume.UntilAsync(r => r.Status.CurrentPrimary != former && r.Status.Endpoint?.Uri is not null, "another copy serves");
            await Guest.ExpectAsync(volume.GuestUri(), pattern);
        }
    }

    [Fact]
    public async Task The_number_of_copies_changes_in_every_direction()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync(nodes: 3);
        await volume.UntilCopiesAsync(1);
        await Guest.WriteAsync(volume.GuestUri(), 0x5a);

        foreach (int replicas in new[] { 3, 2, 3, 1 })
        {
            await volume.UntilCopiesAsync(replicas);

            volume.Holders.Count.ShouldBe(replicas);
            await Guest.ExpectAsync(volume.GuestUri(), 0x5a);
        }
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_drain_replaces_one_of_three_copies_without_losing_one()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync(nodes: 4);
        await volume.UntilCopiesAsync(3);
        await Guest.WriteAsync(volume.GuestUri(), 0x5a);
        string drained = volume.Record.Primary;

        volume.Excluded.Add(drained);
        await volume.UntilAsync(_ => !volume.Holders.Contains(drained), "the node has no copy");
        await volume.UntilCopiesAsync(3);

        foreach (string node in volume.Record.Candidates)
        {
            volume.Intent = new() { SwitchOverTo = node };
            await volume.UntilAsync(_ => volume.Intent.SwitchOverTo is null, "the switchover ends");
            await volume.UntilCopiesAsync(3);
            volume.Record.Primary.ShouldBe(node);
            await Guest.ExpectAsync(volume.GuestUri(), 0x5a);
        }
    }

    [Fact, Trait("Run", "rare")]
    public async Task Three_copies_follow_a_growth_a_requested_resync_and_the_loss_of_the_record()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync(nodes: 3);
        await volume.UntilCopiesAsync(3);
        await Guest.WriteAsync(volume.GuestUri(), 0x5a);

        volume.Volume = volume.Volume with { Spec = volume.Volume.Spec with { Size = new(32 << 20) } };
        await volume.UntilAsync(r => r.Seen.Replicas.All(copy => copy.SizeBytes == 32 << 20), "all copies have grown");
        await volume.UntilCopiesAsync(3);

        volume.Intent = new() { Resync = volume.Record.Secondary };
        await volume.UntilAsync(_ => volume.Intent.Resync is null, "the resync begins");
        volume.Settled[^1].Done.ShouldBeTrue(volume.Settled[^1].Message);
        await volume.UntilCopiesAsync(3);

        File.Delete(volume.Records.Location);
        await volume.RestartControlPlaneAsync();
        await volume.UntilCopiesAsync(3);

        await Guest.ExpectAsync(volume.GuestUri(), 0x5a);
    }
}
