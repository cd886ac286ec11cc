using Colo.Contracts;
using Colo.Testing;

namespace Colo.Agent.Tests;

/// <summary>Nothing is free in the primary's pool.</summary>
public class FullPoolTests
{
    [Fact]
    public async Task A_primary_whose_pool_is_full_goes_on_writing_allocated_blocks_when_it_loses_its_secondary()
    {
        await using AgentPair pair = await AgentPair.StartOnFaultyDisksAsync();
        string uid = await pair.CreateAsync("full");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x11, "0", "1M");
        Func<Task> makeRoom = await pair.DiskOfA!.FillAsync();
        await pair.B.KillAsync();
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x12, "0", "1M");
        pair.Record(uid).SecondaryState.ShouldBe(SecondaryState.Stale);
        await Guest.ExpectAsync(pair.A.GuestUri(uid), 0x12, "0", "1M");

        // The blocks written while degraded are still known after a restart.
        await pair.A.KillAsync();
        await makeRoom();
        await pair.A.StartAsync();
        (await pair.A.StatusAsync(uid)).BytesOutOfSync.ShouldBeGreaterThanOrEqualTo(1 << 20);
    }
}
