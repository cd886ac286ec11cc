using Colo.Blocks;
using Colo.Testing;

namespace Colo.Linux.Tests;

/// <summary>A lone quick sync needs no worker, but only on a thread that may wait for it.</summary>
public sealed class QuickSyncTests : IAsyncDisposable
{
    private const int Block = 4096;

    private readonly TempDirectory directory = new(onTmpfs: true);
    private readonly RawFile file;

    public QuickSyncTests() => file = RawFile.Create(directory.File("disk"), 1 << 20, options: new() { SyncsOnCallersThread = true });

    public async ValueTask DisposeAsync()
    {
        await file.DisposeAsync();
        directory.Dispose();
    }

    [Fact]
    public async Task A_lone_commit_is_written_at_the_end_of_its_batch_without_a_worker()
    {
        await WarmUpAsync();

        byte[] read = new byte[Block];
        (await file.ReadAsync(0, read)).ShouldBe(BlockStatus.Ok);
        read.ShouldAllBe(value => value == 7);
    }

    [Theory]
    [InlineData(DiskWait.Cache, 1, 0)]
    [InlineData(DiskWait.Never, 1, 0)]
    [InlineData(DiskWait.QuickSync, 2, 0)]
    [InlineData(DiskWait.QuickSync, 1, QuickSyncs.MaxBytes)]
    public async Task Workers_get_the_commits_that_are_not_allowed_or_not_alone_or_not_quick(DiskWait wait, int commits, int unflushedBytes)
    {
        await WarmUpAsync();
        file.WriteBlocking(0, new byte[unflushedBytes]).ShouldBe(BlockStatus.Ok);

        (await CommitAsync(wait, commits)).ShouldBe(commits);
    }

    [Fact]
    public void A_slow_sync_ends_the_quick_ones()
    {
        QuickSyncs syncs = new();
        while (!syncs.IsNextQuick())
        {
            syncs.End(syncs.BeginFlush());
        }

        syncs.End(syncs.BeginFlush() - System.Diagnostics.Stopwatch.Frequency);

        syncs.IsNextQuick().ShouldBeFalse();
    }

    private Task WarmUpAsync() =>
        Eventually.TrueAsync(async () => await CommitAsync(DiskWait.QuickSync, 1) == 0, "a commit needs no worker");

    /// <summary>Returns the number of requests that the workers got.</summary>
    private async Task<long> CommitAsync(DiskWait wait, int count)
    {
        long before = file.SlowPathRequests;
        byte[] data = [.. Enumerable.Repeat((byte)7, Block)];
        Task<BlockStatus>[] commits = await FileThread.RunAsync(() =>
        {
            using IoBatch.Scope batch = IoBatch.Begin(wait);
            return Enumerable.Range(0, count)
                .Select(i => file.WriteAsync(i * Block, data, RequestFlags.ForceUnitAccess).AsTask()).ToArray();
        });
        (await Task.WhenAll(commits)).ShouldAllBe(status => status == BlockStatus.Ok);
        return file.SlowPathRequests - before;
    }
}
