using Colo.Contracts;
using static Colo.Agent.Tests.AgentPair;

namespace Colo.Agent.Tests;

/// <summary>Disks that are healthy but slow must not cost the volume its second copy.</summary>
public class SlowDiskTests
{
    private const byte Pattern = 0x11;

    [Fact]
    public async Task A_secondary_stays_in_sync_if_a_flush_exceeds_the_peer_timeout_on_both_disks()
    {
        await using AgentPair pair = await StartOnFaultyDisksAsync("--peer-timeout", "4s");
        string uid = await pair.CreateAsync("v");
        Lazy<Task> writeback = new(() => Task.Delay(TimeSpan.FromSeconds(6)));
        bool WaitForWriteback() => !writeback.Value.Wait(Timeout.Infinite);
        pair.DiskOfA!.FailFlushesOf("disk.raw", WaitForWriteback);
        pair.DiskOfB!.FailFlushesOf("disk.raw", WaitForWriteback);

        await Guest.WriteAsync(pair.A.GuestUri(uid), Pattern, "0", "4k");

        writeback.IsValueCreated.ShouldBeTrue();
        pair.Record(uid).SecondaryState.ShouldBe(SecondaryState.InSync);
    }

    [Fact]
    public async Task A_resync_sends_only_a_few_MiB_before_the_secondary_has_flushed()
    {
        await using AgentPair pair = await StartOnFaultyDisksAsync();
        string uid = await pair.CreateAsync("v");
        await pair.A.Client.DetachSecondaryAsync(new DetachSecondaryRequest { Volume = Ref(uid, 1) });
        await Guest.WriteAsync(pair.A.GuestUri(uid), Pattern, "0", "16M");
        int firstFlushBytes = 0;
        pair.DiskOfB!.FailFlushesOf("disk.raw", () =>
        {
            byte[] disk = File.ReadAllBytes(Path.Combine(pair.DiskOfB.Below, uid, "disk.raw"));
            Interlocked.CompareExchange(ref firstFlushBytes, disk.AsSpan().Count(Pattern), 0);
            return false;
        });

        await pair.B.Client.StartAsync(new StartRequest { Volume = Ref(uid, 1) });
        await pair.A.Client.AttachSecondaryAsync(new AttachSecondaryRequest { Volume = Ref(uid, 1), Peer = pair.PeerB, Wait = true });

        firstFlushBytes.ShouldBeInRange(1, 8 << 20);
    }
}
