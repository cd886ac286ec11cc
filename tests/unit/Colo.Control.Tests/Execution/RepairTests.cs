using Colo.Contracts;
using Colo.Control;

namespace Colo.Control.Tests.Execution;

/// <summary>One copy is lost while the other serves: the volume is protected again automatically.</summary>
public sealed class RepairTests
{
    [Fact]
    public async Task A_secondary_with_one_damaged_byte_in_its_state_is_rebuilt()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        await volume.UntilProtectedAsync();
        await Guest.WriteAsync(volume.GuestUri(), 0x5a);
        (string primary, string secondary) = (volume.Record.Primary, volume.Record.Secondary);

        await volume[secondary].KillAsync();
        volume[secondary].DamageState(VolumeFixture.Uid);
        await volume[secondary].StartAsync();
        await volume.UntilAsync(r => r.Status.Phase != VolumePhase.Protected, "the loss is noticed");
        await volume.UntilProtectedAsync();

        await volume[primary].KillAsync();
        await volume.UntilAsync(
            r => volume.Record.Primary == secondary && r.Status.Endpoint?.Uri is not null, "the rebuilt copy takes over");
        await Guest.ExpectAsync(volume.GuestUri(), 0x5a);
    }

    [Fact, Trait("Run", "rare")]
    public async Task The_copy_of_a_node_that_stays_away_is_rebuilt_on_a_third_node()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync(nodes: 3);
        ReplicatedVolumeSpec spec = volume.Volume.Spec;
        volume.Volume = volume.Volume with
        {
            Spec = spec with { Failover = spec.Failover with { ReplaceAfter = Duration.FromSeconds(30) } },
        };
        await volume.UntilProtectedAsync();
        (string primary, string dead) = (volume.Record.Primary, volume.Record.Secondary);

        await volume[dead].KillAsync();
        await Guest.WriteAsync(volume.GuestUri(), 0x5a);
        await volume.UntilAsync(_ => volume.Record.Secondary != dead, "the copy gets another node");
        await volume.UntilProtectedAsync();

        await volume[primary].KillAsync();
        await volume.UntilAsync(r => volume.Record.Primary != primary && r.Status.Endpoint?.Uri is not null, "the new copy takes over");
        await Guest.ExpectAsync(volume.GuestUri(), 0x5a);
    }

    [Fact, Trait("Run", "rare")]
    public async Task After_a_forced_failover_the_returned_primary_s_own_writes_are_given_up_and_counted()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        await volume.UntilProtectedAsync();
        (string former, string forced) = (volume.Record.Primary, volume.Record.Secondary);
        await volume[forced].KillAsync();
        await Guest.WriteAsync(volume.GuestUri(), 0x44);
        await volume[former].KillAsync();
        await volume[forced].StartAsync();

        await volume.UntilAsync(
            _ =>
            {
                volume.Intent = VolumeIntent.None with { Failover = new FailoverRequest(1, null, VolumeFixture.Uid, AcceptDataLoss: true) };
                return volume.Record.Primary == forced;
            },
            "the older copy is forced into service");
        await volume.UntilAsync(_ => volume.Settled.Any(s => s is { Verb: RequestVerb.Failover, Done: true }), "the request is answered");
        await volume[former].StartAsync();
        await volume.UntilProtectedAsync();

        volume.Settled.Last(s => s.Done).Message
            .ShouldContain($"{former} cannot be reached. Writes that it acknowledges until it reads the record are lost");
        (await volume[forced].FindStatusAsync(VolumeFixture.Uid)).ShouldNotBeNull().RolledBackBytes
            .ShouldBe(4 << 20, "its process was killed while this extent was hot");
        await Guest.ExpectAsync(volume.GuestUri(), 0);
    }
}
