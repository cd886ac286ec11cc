using Colo.Contracts;
using Colo.Testing;
using static Colo.Agent.Tests.AgentPair;

namespace Colo.Agent.Tests;

/// <summary>Disks that are healthy but slow must not cost the volume its second copy.</summary>
[Trait("Run", "rare")]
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
    public async Task A_burst_of_a_guest_is_flushed_after_a_few_MiB()
    {
        await using AgentPair pair = await StartOnFaultyDisksAsync();
        string uid = await pair.CreateAsync("v");
        Task<int> firstFlushBytes = FirstFlushOfBAsync(pair, uid);
        IEnumerable<string> writes = Enumerable.Range(0, 16).SelectMany(i => new[] { "-c", $"write -P {Pattern} {i}M 1M" });

        (await Tool.RunAsync("qemu-io", ["-f", "raw", "-t", "writeback", .. writes, "-c", "flush", pair.A.GuestUri(uid)])).EnsureSuccess();

        (await firstFlushBytes).ShouldBeLessThanOrEqualTo(8 << 20);
    }

    [Fact]
    public async Task A_resync_sends_only_a_few_MiB_before_the_secondary_has_flushed()
    {
        await using AgentPair pair = await StartOnFaultyDisksAsync();
        string uid = await pair.CreateAsync("v");
        await pair.A.Client.DetachSecondaryAsync(new DetachSecondaryRequest { Volume = Ref(uid, 1) });
        await Guest.WriteAsync(pair.A.GuestUri(uid), Pattern, "0", "16M");
        Task<int> firstFlushBytes = FirstFlushOfBAsync(pair, uid);

        await pair.B.Client.StartAsync(new StartRequest { Volume = Ref(uid, 1) });
        await pair.A.Client.AttachSecondaryAsync(new AttachSecondaryRequest { Volume = Ref(uid, 1), Peer = pair.PeerB, Wait = true });

        (await firstFlushBytes).ShouldBeLessThanOrEqualTo(8 << 20);
    }

    [Theory]
    [InlineData(ResyncMode.Unspecified)]
    [InlineData(ResyncMode.Full)]
    public async Task A_resync_sends_only_a_few_scattered_blocks_before_the_secondary_has_flushed(ResyncMode mode)
    {
        await using AgentPair pair = await StartOnFaultyDisksAsync();
        string uid = await pair.CreateAsync("v");
        await pair.A.Client.DetachSecondaryAsync(new DetachSecondaryRequest { Volume = Ref(uid, 1) });
        string[] writes = [.. Enumerable.Range(0, 512).Select(i => $"write -P {Pattern} {i * 8}k 4k")];
        (await Guest.IoAsync(pair.A.GuestUri(uid), writes)).EnsureSuccess();
        Task<int> firstFlushBytes = FirstFlushOfBAsync(pair, uid);

        await pair.B.Client.StartAsync(new StartRequest { Volume = Ref(uid, 1), Resync = mode });
        await pair.A.Client.AttachSecondaryAsync(new() { Volume = Ref(uid, 1), Peer = pair.PeerB, Resync = mode, Wait = true });

        (await firstFlushBytes).ShouldBeLessThanOrEqualTo(64 * 4096);
        await Guest.ExpectEqualAsync(pair.A.DiskPath(uid), pair.B.DiskPath(uid));
    }

    /// <summary>Returns the bytes of the pattern that are on the disk at the first flush that finds any.</summary>
    private static Task<int> FirstFlushOfBAsync(AgentPair pair, string uid)
    {
        TaskCompletionSource<int> first = new(TaskCreationOptions.RunContinuationsAsynchronously);
        pair.DiskOfB!.FailFlushesOf("disk.raw", () =>
        {
            if (File.ReadAllBytes(Path.Combine(pair.DiskOfB.Below, uid, "disk.raw")).AsSpan().Count(Pattern) is > 0 and var bytes)
            {
                first.TrySetResult(bytes);
            }

            return false;
        });
        return first.Task.WaitAsync(Eventually.Bound);
    }
}
