using System.Security.Cryptography;
using Colo.Agent.Volumes;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Testing;
using Microsoft.Extensions.Logging.Abstractions;
using Microsoft.Win32.SafeHandles;

namespace Colo.Agent.Tests;

/// <summary>The check of a drill, with filesystems that the kernel was using when they were copied.</summary>
public sealed class FilesystemCheckTests : IDisposable
{
    private readonly TempDirectory files = new();

    private string Image => files.File("copy.img");

    public void Dispose() => files.Dispose();

    [Fact(NeedsRoot = true)]
    public async Task An_ext4_that_was_in_use_is_sound_once_its_journal_is_replayed()
    {
        await CopyInUseAsync("ext4");
        (await Tool.RunAsync("e2fsck", "-fn", Image)).ExitCode.ShouldBe(4);

        (await CheckAsync(new())).ShouldBe(new CheckFilesystemReply { Verdict = FilesystemVerdict.Sound, Filesystem = "ext4" });
    }

    [Fact(NeedsRoot = true)]
    public async Task An_ext4_that_has_lost_a_file_is_corrupt()
    {
        await CopyInUseAsync("ext4");
        (await Tool.BashAsync($"e2fsck -p {Image}; debugfs -w -R 'clri /folder/7' {Image}")).EnsureSuccess();

        CheckFilesystemReply reply = await CheckAsync(new());

        reply.Verdict.ShouldBe(FilesystemVerdict.Corrupt);
        reply.Findings.ShouldStartWith("Entry '7' in /folder");
    }

    [Fact(NeedsRoot = true)]
    public async Task An_xfs_that_was_in_use_is_checked_only_if_it_may_be_mounted()
    {
        await CopyInUseAsync("xfs");

        (await CheckAsync(new())).Verdict.ShouldBe(FilesystemVerdict.NeedsMount);
        (await CheckAsync(new() { MayMount = true }))
            .ShouldBe(new CheckFilesystemReply { Verdict = FilesystemVerdict.Sound, Filesystem = "xfs" });
    }

    [Fact(NeedsRoot = true)]
    public async Task An_xfs_with_a_clean_log_is_checked_without_a_mount()
    {
        await CopyInUseAsync("xfs");
        File.Move(files.File("disk.img"), Image, overwrite: true);
        (await CheckAsync(new())).ShouldBe(new CheckFilesystemReply { Verdict = FilesystemVerdict.Sound, Filesystem = "xfs" });
        (await Tool.RunAsync("xfs_db", "-x", "-c", "path /folder/7", "-c", "write -d core.magic 0", Image)).EnsureSuccess();

        CheckFilesystemReply reply = await CheckAsync(new());

        reply.Verdict.ShouldBe(FilesystemVerdict.Corrupt);
        reply.Findings.ShouldContain("inode");
    }

    [Fact(NeedsRoot = true)]
    public async Task A_snapshot_that_cannot_be_read_has_no_verdict()
    {
        await CopyInUseAsync("ext4");

        (await Should.ThrowAsync<IOException>(() => CheckAsync(new(), readableBytes: 64 << 10))).Message.ShouldContain("IoError");
    }

    [Theory]
    [InlineData(0, FilesystemVerdict.Blank)]
    [InlineData(1, FilesystemVerdict.OnlyReadable)]
    public async Task A_disk_without_a_filesystem_is_read_to_its_end(byte last, FilesystemVerdict verdict)
    {
        await File.WriteAllBytesAsync(Image, [.. new byte[(3 << 20) - 1], last]);

        (await CheckAsync(new())).Verdict.ShouldBe(verdict);
        await Should.ThrowAsync<IOException>(() => CheckAsync(new() { IsRaw = true }, readableBytes: 2 << 20));
    }

    [Fact]
    public async Task The_overlay_reads_back_unaligned_writes()
    {
        byte[] expected = RandomNumberGenerator.GetBytes((5 * 4096) + 512), found = new byte[expected.Length];
        await File.WriteAllBytesAsync(Image, expected);
        await using ImageDisk source = new(Image, long.MaxValue);
        await using ScratchOverlay overlay = new(source);
        foreach ((int offset, int length) in new[] { (1024, 2), (4000, 8400), (4090, 10), (expected.Length - 3, 3) })
        {
            RandomNumberGenerator.Fill(expected.AsSpan(offset, length));
            (await overlay.WriteAsync(offset, expected.AsMemory(offset, length))).ShouldBe(BlockStatus.Ok);
        }

        expected.AsSpan(12_000, 5000).Clear();
        (await overlay.WriteZeroesAsync(new(12_000, 5000))).ShouldBe(BlockStatus.Ok);

        (await overlay.ReadAsync(0, found.AsMemory(0, 1025))).ShouldBe(BlockStatus.Ok);
        (await overlay.ReadAsync(1025, found.AsMemory(1025))).ShouldBe(BlockStatus.Ok);
        found.ShouldBe(expected);
    }

    /// <summary>The copy has changes that are only in its journal, and a deleted file that is still open.</summary>
    private async Task CopyInUseAsync(string filesystem) => (await Tool.RunAsync(
        "unshare", "--mount", "sh", "-ec",
        $"""
        cd {files.Path}; truncate -s 300M disk.img; mkfs.{filesystem} -q disk.img; mkdir mounted; mount -o loop disk.img mounted
        mkdir mounted/folder; for i in 1 2 3 4 5 6 7 8; do echo $i >mounted/folder/$i; done
        exec 5>mounted/open; echo data >&5; rm mounted/open; sync -f mounted; cp --sparse=always disk.img {Image}
        exec 5>&-; umount mounted
        """)).EnsureSuccess();

    private async Task<CheckFilesystemReply> CheckAsync(CheckFilesystemRequest request, long readableBytes = long.MaxValue)
    {
        await using ImageDisk snapshot = new(Image, readableBytes);
        return await new FilesystemCheck(snapshot, Confinement.OfThisProcess, NullLogger.Instance)
            .RunAsync(request, TestContext.Current.CancellationToken);
    }

    /// <summary>A read-only disk whose reads fail beyond an offset.</summary>
    private sealed class ImageDisk(string path, long readableBytes) : IBlockDevice
    {
        private readonly SafeFileHandle file = File.OpenHandle(path);

        public long LengthBytes => RandomAccess.GetLength(file);

        public DeviceCapabilities Capabilities { get; } = new(IsReadOnly: true);

        public ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination) => new(
            offsetBytes < readableBytes && RandomAccess.Read(file, destination.Span, offsetBytes) == destination.Length
                ? BlockStatus.Ok
                : BlockStatus.IoError);

        public ValueTask<BlockStatus> WriteAsync(long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None) =>
            new(BlockStatus.NotPermitted);

        public ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
            new(BlockStatus.NotPermitted);

        public ValueTask<BlockStatus> DiscardAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
            new(BlockStatus.NotPermitted);

        public ValueTask<BlockStatus> FlushAsync() => new(BlockStatus.Ok);

        public ValueTask<BlockStatus> GetExtentsAsync(BlockRange range, IList<BlockExtent> extents, int maxExtents = int.MaxValue) =>
            new(BlockStatus.NotSupported);

        public ValueTask DisposeAsync()
        {
            file.Dispose();
            return ValueTask.CompletedTask;
        }
    }
}
