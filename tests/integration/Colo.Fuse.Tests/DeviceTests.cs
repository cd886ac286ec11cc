using Colo.Blocks;
using Colo.Linux;
using Colo.Testing;
using Microsoft.Extensions.Logging.Abstractions;
using Microsoft.Win32.SafeHandles;

namespace Colo.Fuse.Tests;

/// <summary>A disk in the memory of this process as a real loop device above a real FUSE file system. Needs root.</summary>
public sealed class DeviceTests : IAsyncLifetime
{
    private const int LengthBytes = 16 << 20;
    private const int BlockBytes = 4096;

    private readonly TempDirectory directory = new();
    private readonly MemoryDisk disk = new(LengthBytes);
    private DeviceDirectory devices = null!;
    private string device = "";

    public async ValueTask InitializeAsync()
    {
        devices = await DeviceDirectory.OpenAsync(directory.File("devices"), directory.File("no-keeper"), NullLogger.Instance);
        device = await devices.AttachAsync("disk", disk);
    }

    public async ValueTask DisposeAsync()
    {
        await devices.DetachAsync("disk");
        directory.Dispose();
    }

    [Fact]
    public async Task What_is_written_to_the_device_is_on_the_disk_and_is_read_back()
    {
        byte[] content = new byte[LengthBytes];
        new Random(1).NextBytes(content);
        await File.WriteAllBytesAsync(directory.File("content"), content);
        await CopyAsync(directory.File("content"), device);
        disk.Content.SequenceEqual(content).ShouldBeTrue();

        new Random(2).NextBytes(disk.Content);
        await CopyAsync(device, directory.File("read"));
        (await File.ReadAllBytesAsync(directory.File("read"))).AsSpan().SequenceEqual(disk.Content).ShouldBeTrue();
    }

    [Fact]
    public async Task A_sync_of_the_device_flushes_the_disk()
    {
        disk.Flushes.ShouldBe(0);
        (await Tool.RunAsync("dd", "if=/dev/zero", $"of={device}", "bs=4k", "count=1", "conv=fsync,notrunc")).EnsureSuccess();
        disk.Flushes.ShouldBeGreaterThan(0);
    }

    [Fact]
    public async Task Steady_commits_reach_the_disk_as_FUA_writes_and_a_sync_of_two_writes_as_a_flush()
    {
        const int Commits = 8;
        FuaCounter counter = new(disk);
        await devices.DetachAsync("disk");
        device = await devices.AttachAsync("disk", counter);
        using SafeFileHandle user = File.OpenHandle(device, FileMode.Open, FileAccess.Write, FileShare.ReadWrite);
        byte[] page = new byte[Environment.SystemPageSize];
        Commit(Commits);
        (int fuaWrites, int flushes) = (counter.FuaWrites, disk.Flushes);

        Commit(Commits);
        (counter.FuaWrites, disk.Flushes).ShouldBe((fuaWrites + Commits, flushes));

        await RandomAccess.WriteAsync(user, page.AsMemory(), LengthBytes / 2);
        Commit(1);
        disk.Flushes.ShouldBe(flushes + 1);

        void Commit(int times)
        {
            for (int i = 0; i < times; i++)
            {
                RandomAccess.Write(user, page, 0);
                RandomAccess.FlushToDisk(user);
            }
        }
    }

    [Theory]
    [InlineData("--discard", true)]
    [InlineData("--zeroout", true)]
    [InlineData("--zeroout", false)]
    public async Task What_is_discarded_or_zeroed_reads_as_zeroes(string how, bool canZeroFast)
    {
        disk.Content.Fill(1);
        disk.Fault = (request, _) => request == "zero" && !canZeroFast ? BlockStatus.NotSupported : BlockStatus.Ok;
        string[] arguments = how == "--zeroout" ? [how] : [];
        (await Tool.RunAsync("blkdiscard", [.. arguments, "--offset", $"{BlockBytes}", "--length", $"{1 << 20}", device])).EnsureSuccess();
        disk.Content.Slice(BlockBytes, 1 << 20).IsAllZero().ShouldBeTrue();
        disk.Content[..BlockBytes].Contains((byte)0).ShouldBeFalse();
        disk.Content[((1 << 20) + BlockBytes)..].Contains((byte)0).ShouldBeFalse();
    }

    [Fact]
    public async Task An_error_of_the_disk_is_an_error_of_the_device()
    {
        disk.Fault = (request, offset) => request == "write" && offset == 0 ? BlockStatus.IoError : BlockStatus.Ok;
        await using RawFile user = RawFile.Open(device, new RawFileOptions { DirectIo = true });
        (await user.WriteAsync(0, new byte[BlockBytes])).ShouldBe(BlockStatus.IoError);
        (await user.WriteAsync(BlockBytes, new byte[BlockBytes])).ShouldBe(BlockStatus.Ok);
    }

    /// <summary>If it ended the process, the next one would find the same request and end too.</summary>
    [Fact]
    public async Task An_exception_of_the_disk_is_an_error_of_the_device()
    {
        disk.Fault = (request, _) =>
            request == "write" ? throw new InvalidOperationException("a fault in the disk's code") : BlockStatus.Ok;
        await using RawFile user = RawFile.Open(device, new RawFileOptions { DirectIo = true });
        (await user.WriteAsync(0, new byte[BlockBytes])).ShouldBe(BlockStatus.IoError);
        disk.Fault = null;
        (await user.WriteAsync(0, new byte[BlockBytes])).ShouldBe(BlockStatus.Ok);
    }

    [Fact]
    public async Task More_requests_than_there_are_slots_are_all_answered()
    {
        TaskCompletionSource open = new();
        int waiting = 0;
        disk.Gate = (request, _) =>
        {
            if (request == "write" && Interlocked.Increment(ref waiting) == RequestMemory.MaxRequests)
            {
                open.SetResult();
            }

            return request == "write" ? open.Task : Task.CompletedTask;
        };
        await using RawFile user = RawFile.Open(device, new RawFileOptions { DirectIo = true, MaxWorkers = 64 });

        // The blocks are not adjacent, so that the kernel does not merge the writes.
        Task<BlockStatus>[] writes =
            [.. Enumerable.Range(0, 2 * RequestMemory.MaxRequests)
                .Select(i => user.WriteAsync(2 * i * BlockBytes, new byte[BlockBytes]).AsTask())];
        (await Task.WhenAll(writes).WaitAsync(Tool.DefaultTimeout)).ShouldAllBe(s => s == BlockStatus.Ok);
    }

    /// <summary>The disk answers only what was sent, as a secondary does. So a request that stayed in an open batch would hang.</summary>
    [Fact]
    public async Task Requests_that_wait_in_the_kernel_share_a_send()
    {
        BatchedSends sends = new();
        disk.Gate = (request, _) => request == "write" ? sends.AddAsync() : Task.CompletedTask;

        await using RawFile user = RawFile.Open(device, new RawFileOptions { DirectIo = true, MaxWorkers = 64 });
        await Eventually.TrueAsync(
            async () =>
            {
                IEnumerable<Task<BlockStatus>> writes = Enumerable.Range(0, 2 * RequestMemory.MaxRequests)
                    .Select(i => user.WriteAsync(2 * i * BlockBytes, new byte[BlockBytes]).AsTask());
                (await Task.WhenAll(writes).WaitAsync(Tool.DefaultTimeout)).ShouldAllBe(s => s == BlockStatus.Ok);
                return sends.WasShared;
            },
            "a thread has added two requests before it sent them");
    }

    /// <summary>A volume may wait for its other node when it is attached. That must not hold up the other volumes.</summary>
    [Fact]
    public async Task A_disk_that_does_not_answer_yet_can_be_attached()
    {
        TaskCompletionSource open = new();
        MemoryDisk late = new(LengthBytes) { Gate = (_, _) => open.Task };
        string link = await devices.AttachAsync("late", late).WaitAsync(Tool.DefaultTimeout);
        Task<ToolResult> write = Tool.RunAsync("dd", "if=/dev/zero", $"of={link}", "bs=4k", "count=1", "oflag=direct", "conv=notrunc");
        open.SetResult();
        (await write).EnsureSuccess();
        await devices.DetachAsync("late");
    }

    [Fact]
    public async Task A_device_in_use_is_gone_when_its_last_user_has_closed_it()
    {
        Task detached;
        await using (RawFile user = RawFile.Open(device, new RawFileOptions { DirectIo = true }))
        {
            detached = devices.DetachAsync("disk");
            await Eventually.TrueAsync(() => !File.Exists(device), "the link is removed");
            (await user.WriteAsync(0, new byte[BlockBytes])).ShouldBe(BlockStatus.Ok);
            detached.IsCompleted.ShouldBeFalse();
            (await Should.ThrowAsync<IOException>(() => devices.AttachAsync("disk", disk))).Message.ShouldContain("still in use");

            disk.Fault = (_, _) => BlockStatus.Shutdown;
            (await user.WriteAsync(0, new byte[BlockBytes])).ShouldBe(BlockStatus.IoError);
            disk.Fault = null;
        }

        await detached;
    }

    [Fact]
    public async Task The_link_is_removed_if_an_administrator_detaches_the_device()
    {
        (await Tool.RunAsync("losetup", "--detach", device)).EnsureSuccess();
        await Eventually.TrueAsync(() => new FileInfo(device).LinkTarget is null, "the link is removed");
    }

    /// <summary>Otherwise "df", or an unmount by another program, could hang.</summary>
    [Fact]
    public async Task The_FUSE_file_system_has_no_mount_point() =>
        (await File.ReadAllTextAsync("/proc/self/mountinfo")).ShouldNotContain("fuse colo");

    private static async Task CopyAsync(string from, string to) =>
        (await Tool.RunAsync("dd", $"if={from}", $"of={to}", "bs=1M", "conv=fsync,notrunc")).EnsureSuccess();

    private sealed class FuaCounter(IBlockDevice inner) : ForwardingBlockDevice(inner)
    {
        public int FuaWrites { get; private set; }

        public override ValueTask<BlockStatus> WriteAsync(
            long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None)
        {
            FuaWrites += flags == RequestFlags.ForceUnitAccess ? 1 : 0;
            return base.WriteAsync(offsetBytes, source, flags);
        }
    }

    private sealed class BatchedSends : IBatchSink
    {
        [ThreadStatic]
        private static TaskCompletionSource? unsent;

        private volatile bool wasShared;

        public bool WasShared => wasShared;

        public Task AddAsync()
        {
            if (unsent is not null)
            {
                wasShared = true;
            }

            Task sent = (unsent ??= new()).Task;
            IoBatch.Defer(this);
            return sent;
        }

        /// <summary>The answer comes from another thread.</summary>
        public void FlushBatch() => ThreadPool.QueueUserWorkItem(sent => sent.SetResult(), TakeUnsent(), preferLocal: false);

        private static TaskCompletionSource TakeUnsent() => Interlocked.Exchange(ref unsent, null)!;
    }
}
