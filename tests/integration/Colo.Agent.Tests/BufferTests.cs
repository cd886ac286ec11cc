using Colo.Contracts;
using Colo.Testing;
using Grpc.Core;
using static Colo.Agent.Tests.AgentPair;

namespace Colo.Agent.Tests;

/// <summary>The checkpoint buffers of a secondary, in memory and on disk.</summary>
public sealed class BufferTests
{
    /// <summary>The size of two empty images.</summary>
    private const long LargestEmptyBuffer = 2 << 20;

    [Fact]
    public async Task A_secondary_without_checkpoints_buffers_nothing_and_fails_over_to_the_latest_write()
    {
        await using AgentPair pair = await StartAsync();
        const string uid = "latest";
        pair.CreateRecord(uid);
        PrepareRequest request = Request(uid, 1, Role.Secondary);
        request.WithoutCheckpoints = true;
        await pair.B.Client.PrepareAsync(request);
        await pair.A.Client.PrepareAsync(Request(uid, 1, Role.Primary));
        await pair.B.Client.StartAsync(new StartRequest { Volume = Ref(uid, 1) });
        await pair.A.Client.AttachSecondaryAsync(new AttachSecondaryRequest { Volume = Ref(uid, 1), Peer = pair.PeerB, Wait = true });

        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x11, "0", "4M");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x22, "0", "4M");
        (await pair.B.StatusAsync(uid)).BufferedBytes.ShouldBeLessThan(LargestEmptyBuffer);

        long term = pair.RecordTakeover(uid);
        await pair.B.Client.StopAsync(
            new StopRequest { Volume = Ref(uid, term), Failover = true, RecoveryPoint = RecoveryPoint.LatestWrite });
        await Guest.ExpectAsync(pair.B.GuestUri(uid), 0x22, "0", "4M");
    }

    [Fact]
    public async Task An_equal_copy_without_checkpoints_is_in_sync_as_soon_as_it_rejoins()
    {
        await using AgentPair pair = await StartAsync();
        string uid = await pair.CreateAsync("rejoined");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x11, "0", "4M");
        await pair.A.Client.ReleaseAsync(new ReleaseRequest { Volume = Ref(uid, 1) });
        long term = pair.RecordTakeover(uid, SecondaryState.InSync);
        await pair.B.Client.StopAsync(new StopRequest
        {
            Volume = Ref(uid, term), Failover = true, RecoveryPoint = RecoveryPoint.LatestWrite, WaitForSecondary = true,
        });
        PrepareRequest request = Request(uid, term, Role.Secondary);
        request.WithoutCheckpoints = true;
        await pair.A.Client.PrepareAsync(request);
        await pair.A.Client.StartAsync(new StartRequest { Volume = Ref(uid, term) });
        await pair.B.Client.AttachSecondaryAsync(new AttachSecondaryRequest { Volume = Ref(uid, term), Peer = pair.PeerA, Wait = true });
        pair.B.Log.ShouldNotContain("resync Full");
        await Guest.WriteAsync(pair.B.GuestUri(uid), 0x22, "0", "4M");

        VolumeStatus copy = await pair.A.StatusAsync(uid);
        copy.HoldsOlder.ShouldBeFalse();
        copy.State.ShouldBe(ReplicaState.Running);
        term = pair.RecordTakeover(uid);
        await pair.A.Client.StopAsync(
            new StopRequest { Volume = Ref(uid, term), Failover = true, RecoveryPoint = RecoveryPoint.LatestWrite });
        await Guest.ExpectAsync(pair.A.GuestUri(uid), 0x22, "0", "4M");
    }

    [Fact]
    public async Task The_last_checkpoint_of_a_released_primary_has_every_write()
    {
        await using AgentPair pair = await StartAsync();
        string uid = await pair.CreateAsync("released", RecoveryPoint.LastCheckpoint);
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x11, "0", "64k");

        await pair.A.Client.ReleaseAsync(new ReleaseRequest { Volume = Ref(uid, 1) });

        await Guest.ExpectAsync(pair.B.VmViewUri(uid), 0x11, "0", "64k");
    }

    [Fact]
    public async Task A_buffer_larger_than_the_free_memory_is_kept_on_disk()
    {
        await using AgentPair pair = await StartAsync();
        string uid = await pair.CreateAsync("large", RecoveryPoint.LastCheckpoint, bufferBytes: 64L << 30);
        Directory.Exists(Path.Combine(pair.B.PoolDirectory, uid, "buffer")).ShouldBeTrue();
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x33, "0", "64k");
        await Guest.ExpectAsync(pair.B.VmViewUri(uid), 0, "0", "64k");
        (await pair.A.StatusAsync(uid)).Connected.ShouldBeTrue();
    }

    [Fact]
    public async Task The_buffers_of_a_node_together_never_claim_more_memory_than_there_is()
    {
        await using SmallMemory memory = await SmallMemory.MountAsync();
        await using AgentPair pair = await HostAsync("--memory-buffer-directory", memory.Path);
        foreach (string uid in new[] { "first", "second" })
        {
            await pair.CreateAsync(uid, RecoveryPoint.LastCheckpoint, bufferBytes: SmallMemory.SizeBytes / 3 * 2);
        }

        Directory.Exists(Path.Combine(pair.B.PoolDirectory, "first", "buffer")).ShouldBeFalse();
        Directory.Exists(Path.Combine(pair.B.PoolDirectory, "second", "buffer")).ShouldBeTrue();
        NodeStatus node = (await pair.B.Client.StatusAsync(new StatusRequest())).Node;
        node.BufferMemoryBytes.ShouldBe(SmallMemory.SizeBytes);
        node.BufferMemoryReservedBytes.ShouldBe(SmallMemory.SizeBytes / 3 * 2);

        // Deleting a volume frees its memory for the next one.
        new VolumeRecordFile(pair.ArbiterDirectory, "first").Delete();
        await pair.B.Client.DeleteAsync(new DeleteRequest { Volume = Ref("first", 1), VolumeDeleted = true });
        await pair.CreateAsync("third", RecoveryPoint.LastCheckpoint, bufferBytes: SmallMemory.SizeBytes / 3 * 2);
        Directory.Exists(Path.Combine(pair.B.PoolDirectory, "third", "buffer")).ShouldBeFalse();
    }

    [Fact]
    public async Task A_tmpfs_that_others_filled_acts_as_a_full_buffer_and_degrades_no_volume()
    {
        await using SmallMemory memory = await SmallMemory.MountAsync();
        await using AgentPair pair = await HostAsync("--memory-buffer-directory", memory.Path, "--peer-timeout", "30000ms");
        string uid = await pair.CreateAsync("victim", RecoveryPoint.LastCheckpoint, bufferBytes: SmallMemory.SizeBytes / 2);
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x11, "0", "8M");
        await pair.A.Client.CheckpointAsync(new CheckpointRequest { Volume = Ref(uid, 1) });
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x22, "0", "4M");
        await memory.FillAsync();
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x33, "4M", "1M");
        pair.Record(uid).SecondaryState.ShouldBe(SecondaryState.InSync);
        VolumeStatus secondary = await pair.B.StatusAsync(uid);
        secondary.Connected.ShouldBeTrue();
        secondary.CheckpointWanted.ShouldBeTrue();

        // The next checkpoint needs no free space, and is valid again.
        await pair.A.Client.CheckpointAsync(new CheckpointRequest { Volume = Ref(uid, 1) });
        await Guest.ExpectAsync(pair.B.VmViewUri(uid), 0x33, "4M", "1M");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_buffer_that_fills_the_tmpfs_does_not_block_the_next_checkpoint()
    {
        await using SmallMemory memory = await SmallMemory.MountAsync();
        await using AgentPair pair = await HostAsync("--memory-buffer-directory", memory.Path, "--peer-timeout", "30000ms");
        string uid = await pair.CreateAsync("crowded", RecoveryPoint.LastCheckpoint, bufferBytes: SmallMemory.SizeBytes / 2);
        CheckpointRequest checkpoint = new() { Volume = Ref(uid, 1) };
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x11, "0", "8M");
        await pair.A.Client.CheckpointAsync(checkpoint);
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x22, "0", "4M");

        // Use up the buffers that were created in advance. The checkpoint that finds them gone fails.
        string next = $"active-{(await pair.B.StatusAsync(uid)).Epoch + 1}.qcow2";
        string[] Unused() => Directory.GetFiles(memory.Path, next, SearchOption.AllDirectories);
        await Eventually.TrueAsync(() => Unused().Length == 1, "the next buffers exist");
        File.Delete(Unused()[0]);
        await Should.ThrowAsync<RpcException>(async () => await pair.A.Client.CheckpointAsync(checkpoint));
        await memory.FillAsync();
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x33, "4M", "4M");
        (await pair.B.StatusAsync(uid)).HoldsCheckpoint.ShouldBeFalse();

        await pair.A.Client.CheckpointAsync(checkpoint);

        await Guest.ExpectAsync(pair.B.VmViewUri(uid), 0x33, "4M", "4M");
    }

    /// <summary>A tmpfs of its own.</summary>
    private sealed class SmallMemory : IAsyncDisposable
    {
        public const long SizeBytes = 24 << 20;

        private readonly TempDirectory directory = new();

        public string Path => directory.Path;

        public static async Task<SmallMemory> MountAsync()
        {
            Assert.SkipUnless(Environment.IsPrivilegedProcess, "only root mounts");
            SmallMemory memory = new();
            (await Tool.RunAsync("mount", "-t", "tmpfs", "-o", $"size={SizeBytes},mode=755", "colo-test", memory.Path)).EnsureSuccess();
            return memory;
        }

        /// <summary>dd ends with an error when there is no room left.</summary>
        public async Task FillAsync() =>
            (await Tool.RunAsync("dd", "if=/dev/zero", $"of={directory.File("others")}", "bs=4k")).Error.ShouldContain("No space left");

        public async ValueTask DisposeAsync()
        {
            // A program that another test is starting has the open files of the hosted agents for a moment.
            (await Tool.RunAsync("umount", "--lazy", Path)).EnsureSuccess();
            directory.Dispose();
        }
    }
}
