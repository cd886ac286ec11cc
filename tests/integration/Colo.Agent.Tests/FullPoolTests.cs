using Colo.Contracts;
using Colo.Testing;
using Grpc.Core;
using static Colo.Agent.Tests.AgentPair;

namespace Colo.Agent.Tests;

/// <summary>Nothing is free in a pool.</summary>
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

    [Fact]
    public async Task A_resync_into_a_full_pool_completes_if_later_ranges_free_enough_space()
    {
        await using AgentPair pair = await AgentPair.StartOnFaultyDisksAsync();
        string uid = await pair.CreateAsync("full");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x11, "10M", "6M");
        await pair.A.Client.DetachSecondaryAsync(new DetachSecondaryRequest { Volume = Ref(uid, 1) });
        (await Guest.IoAsync(pair.A.GuestUri(uid), "discard 10M 6M", "write -P 18 0 5M", "flush")).EnsureSuccess();
        await pair.DiskOfB!.FillAsync();

        List<string> failures = [];
        await Eventually.TrueAsync(TryResyncAsync, "a resync completes");

        failures.ShouldContain(failure => failure.Contains("NoSpace"));
        failures.ShouldContain(failure => failure.Contains("the pool of b is full"));
        await Guest.ExpectEqualAsync(pair.A.DiskPath(uid), pair.B.DiskPath(uid));

        async Task<bool> TryResyncAsync()
        {
            try
            {
                await pair.B.Client.StartAsync(new StartRequest { Volume = Ref(uid, 1) });
                await pair.A.Client.AttachSecondaryAsync(
                    new AttachSecondaryRequest { Volume = Ref(uid, 1), Peer = pair.PeerB, Wait = true });
                return true;
            }
            catch (RpcException e)
            {
                failures.Add($"{e.Status.Detail}; {(await pair.A.StatusAsync(uid)).AttachFailure}");
                return false;
            }
        }
    }
}
