using Colo.Contracts;
using Colo.Control;

namespace Colo.Control.Tests.Execution;

/// <summary>The second copy is resyncing when the primary dies, with real agents and a real NBD client.</summary>
public sealed class MovedCopyTests
{
    [Fact]
    public async Task If_the_primary_dies_while_the_second_copy_moves_a_forced_failover_serves_every_acknowledged_write()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync(nodes: 3);
        (string primary, string former) = await WriteAsync(volume);

        volume.Excluded.Add(former);
        await volume.UntilAsync(_ => volume.Record.Secondary != former, "the copy gets another node");
        await DieAtTenPercentAsync(volume, primary);
        await volume.UntilAsync(
            r => r.Status.Message.Contains($"{former} holds a complete older copy", StringComparison.Ordinal),
            "the status says which copy can be used");
        await ForceAsync(volume);

        volume.Record.Primary.ShouldBe(former);
        await Guest.ExpectAsync(volume.GuestUri(), 0x5a, lengthMebibytes: 8);
    }

    [Fact]
    public async Task If_the_primary_dies_while_a_copy_is_filled_again_a_forced_failover_serves_every_acknowledged_write()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        (string primary, string secondary) = await WriteAsync(volume);

        volume.Intent = VolumeIntent.None with { Resync = secondary };
        await volume.UntilAsync(_ => volume.Settled.Any(s => s is { Verb: RequestVerb.Resync, Done: true }), "the resync has begun");
        await DieAtTenPercentAsync(volume, primary);
        await ForceAsync(volume);

        volume.Record.Primary.ShouldBe(secondary);
        await Guest.ExpectAsync(volume.GuestUri(), 0x5a, lengthMebibytes: 8);
    }

    /// <summary>Afterwards, all acknowledged writes are on both copies.</summary>
    private static async Task<(string Primary, string Secondary)> WriteAsync(VolumeFixture volume)
    {
        await volume.UntilProtectedAsync();
        await Guest.WriteAsync(volume.GuestUri(), 0x5a, lengthMebibytes: 8);
        volume.Volume = volume.Volume with { Spec = volume.Volume.Spec with { Resync = new ResyncSpec { MaxBytesPerSecond = 1 << 20 } } };
        await volume.UntilAsync(r => r.Plan is { Actions.Count: 0 }, "the limit of resyncs is in force");
        return (volume.Record.Primary, volume.Record.Secondary);
    }

    private static async Task DieAtTenPercentAsync(VolumeFixture volume, string primary)
    {
        await volume.UntilAsync(r => r.Status.Resync is { Percent: >= 10 }, "a part of the new copy is filled");
        await volume[primary].KillAsync();
    }

    private static async Task ForceAsync(VolumeFixture volume)
    {
        volume.Intent =
            VolumeIntent.None with { Failover = new FailoverRequest(volume.Record.Term, null, VolumeFixture.Uid, AcceptDataLoss: true) };
        await volume.UntilAsync(_ => volume.Settled.Any(s => s.Verb == RequestVerb.Failover), "the request is answered");
        volume.Settled.Last(s => s.Verb == RequestVerb.Failover).Done.ShouldBeTrue(volume.Settled[^1].Message);
    }
}
