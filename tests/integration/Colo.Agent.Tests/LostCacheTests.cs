using Colo.Contracts;
using Colo.Testing;
using Colo.Testing.Disks;
using static Colo.Agent.Tests.AgentPair;

namespace Colo.Agent.Tests;

/// <summary>
/// The device under a pool disappears briefly and loses its unflushed writes. The pool is mounted again without a reboot. For the
/// pool that was a power loss.
/// </summary>
[Trait("Run", "rare")]
public class LostCacheTests
{
    [Fact]
    public async Task What_the_secondarys_pool_lost_is_copied_again()
    {
        await using AgentPair pair = await StartOnForgetfulPoolsAsync();
        string uid = await pair.CreateAsync("v");
        (await Guest.IoAsync(pair.A.GuestUri(uid), "write -P 17 0 8M")).EnsureSuccess();
        await LosePoolAsync(pair.B, pair.PoolOfB!);

        await JoinAsync(pair, uid);
        await Guest.ExpectEqualAsync(pair.A.DiskPath(uid), pair.B.DiskPath(uid));
        await Guest.ExpectDiskAsync(pair.B.DiskPath(uid), 17, "0", "8M");
    }

    [Fact]
    public async Task Writes_of_a_degraded_primary_are_still_known_after_its_pool_lost_the_marks()
    {
        await using AgentPair pair = await StartOnForgetfulPoolsAsync();
        string uid = await pair.CreateAsync("v");
        await pair.B.KillAsync();
        await Guest.WriteAsync(pair.A.GuestUri(uid), 17, "0", "8M");
        await LosePoolAsync(pair.A, pair.PoolOfA!);

        await pair.B.StartAsync();
        await JoinAsync(pair, uid);
        await Guest.ExpectDiskAsync(pair.B.DiskPath(uid), 17, "0", "8M");
    }

    private static async Task LosePoolAsync(AgentUnderTest agent, ForgetfulPool pool)
    {
        pool.LoseDevice();
        await agent.KillAsync();
        await pool.MountAgainAsync();
        await agent.StartAsync();
    }

    private static async Task JoinAsync(AgentPair pair, string uid)
    {
        await Eventually.TrueAsync(() => pair.Record(uid).SecondaryState == SecondaryState.Stale, "a serves alone");
        await pair.B.Client.StartAsync(new StartRequest { Volume = Ref(uid, 1) });
        await pair.A.Client.AttachSecondaryAsync(new AttachSecondaryRequest { Volume = Ref(uid, 1), Peer = pair.PeerB, Wait = true });
        pair.Record(uid).SecondaryState.ShouldBe(SecondaryState.InSync);
    }
}
