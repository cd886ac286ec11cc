using System.Collections.Concurrent;
using Colo.Agent.Volumes;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Fronts;
using Colo.Nbd.Server;
using Colo.Testing;
using Microsoft.Extensions.Logging.Abstractions;
using Microsoft.Extensions.Time.Testing;

namespace Colo.Agent.Tests.Fronts;

/// <summary>A front on node x with disks in memory as its primaries, and with a clock that runs only while the test waits.</summary>
public sealed class VolumeFrontTests : IVolumeRecordStore
{
    private const long LengthBytes = 1 << 20;
    private const long Token = 5;

    private readonly Dictionary<string, Disk> disks = new() { ["a"] = new(), ["b"] = new() };
    private readonly FrontReports reports = new();
    private readonly WatchedClock time = new();
    private volatile VolumeRecord? record =
        new("v", 1, "a", "b", SecondaryState.InSync, revision: Token, consumers: [new("x", Token, ConsumerAccess.Exclusive)]);
    private readonly ConcurrentQueue<PrimaryLink> guestLinks = new();
    private volatile bool refusesGuests;
    private bool usesThreads;
    private int reads;
    private long triedTerm;
    private volatile PrimaryLink? frontLink;

    /// <summary>Only the primary of this term accepts links. Negative: every primary does.</summary>
    private volatile int servedTerm = -1;
    private volatile string life = "life";
    private volatile string recoveredLife = "";
    private volatile string losses = "0/0";

    string IVolumeRecordStore.Location => "memory";

    [Fact]
    public async Task The_record_is_not_polled_while_requests_flow()
    {
        await using VolumeFront front = await ConnectedAsync();
        int before = Volatile.Read(ref reads);
        DateTimeOffset end = time.GetUtcNow() + TimeSpan.FromSeconds(5);

        await UntilAsync(() => front.WriteAsync(0, new byte[512]).IsCompletedSuccessfully && time.GetUtcNow() > end);

        // One read may have been due when the link opened. The first write causes another one.
        Volatile.Read(ref reads).ShouldBeLessThanOrEqualTo(before + 2);
    }

    [Theory]
    [InlineData(1, false)]
    [InlineData(2, false)]
    [InlineData(2, true)]
    public async Task A_front_fails_if_a_rebuilt_record_keeps_it_on_a_primary_that_may_lack_its_writes(long term, bool restarts)
    {
        using TempDirectory directory = new();
        await using VolumeFront first = Start(Token, directory.File("cache"));
        (await CompletedAsync(first.FillAsync(0xaa))).ShouldBe(BlockStatus.Ok);
        await (restarts ? first.DisposeAsync() : default);

        record = record! with { Term = term, Primary = "b", Secondary = "a", RollbackTerm = term, Revision = Token + 1 };
        disks.Remove("a");
        frontLink!.End("the former primary is gone");

        await using VolumeFront? second = restarts ? Start(Token, directory.File("cache")) : null;
        (await CompletedAsync((second ?? first).FillAsync(0xbb))).ShouldBe(BlockStatus.IoError);
    }

    [Theory]
    [InlineData(SecondaryState.Stale, RequestFlags.None, BlockStatus.IoError)]
    [InlineData(SecondaryState.Stale, RequestFlags.ForceUnitAccess, BlockStatus.IoError)]
    [InlineData(SecondaryState.InSync, RequestFlags.None, BlockStatus.Ok)]
    public async Task After_a_restore_a_front_continues_only_on_a_copy_that_it_knew_to_be_in_sync(
        SecondaryState state, RequestFlags flags, BlockStatus status)
    {
        await using VolumeFront front = await ConnectedAsync();

        await RestoreAndFailOverAsync(state, () => front.WriteAsync(0, new byte[4096], flags).BoundedAsync());

        (await CompletedAsync(front.FillAsync(0xbb))).ShouldBe(status);
    }

    [Theory]
    [InlineData(SecondaryState.Stale, RequestFlags.None, BlockStatus.IoError)]
    [InlineData(SecondaryState.Stale, RequestFlags.ForceUnitAccess, BlockStatus.IoError)]
    [InlineData(SecondaryState.InSync, RequestFlags.None, BlockStatus.Ok)]
    public async Task After_a_restore_a_guest_continues_only_on_a_copy_that_it_knew_to_be_in_sync(
        SecondaryState state, RequestFlags flags, BlockStatus status)
    {
        using GuestClient guest = await GuestClient.ConnectAsync(NewEndpoint());

        await RestoreAndFailOverAsync(state, () => guest.Disk.WriteAsync(0, new byte[4096], flags).BoundedAsync());

        (await CompletedAsync(guest.Disk.FillAsync(0xbb))).ShouldBe(status);
    }

    [Fact]
    public async Task A_resumed_front_does_not_return_to_the_primary_of_a_restored_record()
    {
        using TempDirectory directory = new();
        VolumeRecord? backup = record;
        FailOver();
        await using (VolumeFront first = Start(Token, directory.File("cache")))
        {
            (await CompletedAsync(first.FillAsync(0xaa))).ShouldBe(BlockStatus.Ok);
        }

        record = backup;
        int before = Volatile.Read(ref reads);
        await using VolumeFront resumed = Start(Token, directory.File("cache"));
        await UntilAsync(() => resumed.Obstacle is null || Volatile.Read(ref reads) > before + 3);

        resumed.Obstacle.ShouldNotBeNull().ShouldContain("An old copy");
    }

    [Fact]
    public async Task A_request_that_a_local_primary_completes_at_once_allocates_nothing()
    {
        disks["a"] = new NullDisk();
        await using VolumeFront front = await ConnectedAsync();
        byte[] block = new byte[4096];
        _ = front.WriteAsync(0, block).IsCompletedSuccessfully;

        long before = GC.GetAllocatedBytesForCurrentThread();
        bool isCompleted = front.WriteAsync(0, block).IsCompletedSuccessfully;
        long allocated = GC.GetAllocatedBytesForCurrentThread() - before;

        (isCompleted, allocated).ShouldBe((true, 0));
    }

    [Fact]
    public async Task A_guests_request_reaches_a_local_primary_without_a_copy_or_an_allocation()
    {
        NullDisk disk = new();
        DirectLink link = new(disk, new("x", life, "", MayMissWrites: false), new(), _ => Task.FromResult(true));
        GuestNode node = new("x", _ => 1, (_, _) => Task.FromResult<PrimaryLink>(link), time, NullLogger.Instance);
        GuestEndpoint endpoint = new(new("test", "v", "v"), new(this, _ => Task.FromResult(false)), node, follows: true);

        using GuestClient client = await GuestClient.ConnectAsync(endpoint);
        GuestFront front = client.Disk;
        byte[] block = new byte[4096];
        (await front.FillAsync(0xaa)).ShouldBe(BlockStatus.Ok);
        _ = front.WriteAsync(0, block).IsCompletedSuccessfully;

        long before = GC.GetAllocatedBytesForCurrentThread();
        bool isCompleted = front.WriteAsync(0, block).IsCompletedSuccessfully;
        long allocated = GC.GetAllocatedBytesForCurrentThread() - before;
        front.End();

        (isCompleted, allocated, disk.LastSource.Span.Overlaps(block), reads).ShouldBe((true, 0, true, 0));
    }

    [Fact]
    public async Task No_connection_of_a_guest_reads_from_the_former_primary_after_another_has_written_to_the_new_one()
    {
        GuestEndpoint endpoint = NewEndpoint();
        using GuestClient writer = await GuestClient.ConnectAsync(endpoint);
        using GuestClient reader = await GuestClient.ConnectAsync(endpoint);
        (await writer.Disk.FillAsync(0xaa)).ShouldBe(BlockStatus.Ok);
        await reader.Disk.ShouldHoldAsync(0xaa);

        // The former primary still admits links, and keeps that of the reader.
        FailOver();
        TaskCompletionSource hang = new();
        disks["a"].Gate = (operation, _) => operation == "write" ? hang.Task : Task.CompletedTask;
        Task<BlockStatus> write = writer.Disk.FillAsync(0xbb);
        await UntilAsync(() => guestLinks.Count > 2);
        hang.SetResult();
        (await CompletedAsync(write)).ShouldBe(BlockStatus.Ok);
        disks["a"].Content.Fill(0xaa);

        byte[] block = new byte[4096];
        (await CompletedAsync(reader.Disk.ReadAsync(0, block).AsTask())).ShouldBe(BlockStatus.Ok);
        block[0].ShouldBe<byte>(0xbb);
    }

    [Theory]
    [InlineData(true, BlockStatus.Ok)]
    [InlineData(false, BlockStatus.IoError)]
    public async Task A_lost_cache_fails_all_connections_of_a_guest_unless_it_had_flushed(bool flushes, BlockStatus expected)
    {
        GuestEndpoint endpoint = NewEndpoint();
        using GuestClient writer = await GuestClient.ConnectAsync(endpoint);
        using GuestClient other = await GuestClient.ConnectAsync(endpoint);
        (await writer.Disk.FillAsync(0xaa)).ShouldBe(BlockStatus.Ok);
        if (flushes)
        {
            (await writer.Disk.FlushAsync()).ShouldBe(BlockStatus.Ok);
        }

        life = "after a power loss";
        CutGuestLinks();

        (await CompletedAsync(other.Disk.FlushAsync().AsTask())).ShouldBe(expected);
        (await CompletedAsync(writer.Disk.FlushAsync().AsTask())).ShouldBe(expected);
        (writer.IsAborted || other.IsAborted).ShouldBeFalse();
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task A_disk_that_a_user_accepted_fails_a_guest_or_front_that_had_flushed(bool isGuest)
    {
        using GuestClient? guest = isGuest ? await GuestClient.ConnectAsync(NewEndpoint()) : null;
        await using VolumeFront? front = isGuest ? null : await ConnectedAsync();
        IBlockDevice disk = guest?.Disk ?? (IBlockDevice)front!;
        (await disk.FillAsync(0xaa)).ShouldBe(BlockStatus.Ok);
        (await disk.FlushAsync()).ShouldBe(BlockStatus.Ok);

        losses = $"0/0/{Guid.NewGuid():N}";
        CutGuestLinks();
        frontLink?.End("cut");

        (await CompletedAsync(disk.ReadAsync(0, new byte[4096]).AsTask())).ShouldBe(BlockStatus.IoError);
    }

    [Theory]
    [InlineData("third/second/complete/2/0", true)]
    [InlineData("third/second/complete/2/1", false)]
    [InlineData("third/second/complete/1/0", false)]
    [InlineData("third//complete/2/0", false)]
    [InlineData("third/second/complete", false)]
    public void Writes_survive_several_lost_caches_only_if_each_was_counted_and_recovered(string description, bool survive) =>
        PrimaryCache.Parse("a", description).HasWritesOf(PrimaryCache.Parse("a", "first//complete/0/0")).ShouldBe(survive);

    [Theory]
    [InlineData("1/1", BlockStatus.IoError)]
    [InlineData("1/0", BlockStatus.Ok)]
    public async Task A_guest_that_reconnects_with_its_token_fails_unless_a_lost_cache_is_recovered(string recovery, BlockStatus expected)
    {
        using TempDirectory directory = new(onTmpfs: true);
        using (GuestClient before = await ConnectToNewAgentAsync())
        {
            (await before.Disk.FillAsync(0xaa)).ShouldBe(BlockStatus.Ok);
        }

        losses = "1/1";
        using GuestClient guest = await ConnectToNewAgentAsync();
        losses = recovery;

        (await CompletedAsync(guest.Disk.ReadAsync(0, new byte[4096]).AsTask())).ShouldBe(expected);

        Task<GuestClient> ConnectToNewAgentAsync() =>
            GuestClient.ConnectAsync(NewEndpoint(new(directory.Path, NullLogger.Instance)), "v@7");
    }

    [Theory]
    [InlineData(true, BlockStatus.Ok)]
    [InlineData(false, BlockStatus.IoError)]
    public async Task A_cache_that_is_lost_after_a_reconnect_fails_the_guest_unless_it_had_flushed(bool flushes, BlockStatus expected)
    {
        using TempDirectory directory = new(onTmpfs: true);
        GuestNotes notes = new(directory.Path, NullLogger.Instance);
        using (GuestClient before = await GuestClient.ConnectAsync(NewEndpoint(notes), "v@7"))
        {
            (await before.Disk.FillAsync(0xaa)).ShouldBe(BlockStatus.Ok);
        }

        using GuestClient guest = await GuestClient.ConnectAsync(NewEndpoint(notes), "v@7");
        (await (flushes ? guest.Disk.FlushAsync() : guest.Disk.ReadAsync(0, new byte[4096]))).ShouldBe(BlockStatus.Ok);

        (life, losses) = ("after a power loss", "1/1");
        CutGuestLinks();

        (await CompletedAsync(guest.Disk.FlushAsync().AsTask())).ShouldBe(expected);
    }

    [Fact]
    public async Task A_guest_waits_while_the_record_has_an_older_term()
    {
        GuestEndpoint endpoint = NewEndpoint();
        VolumeRecord older = record!;
        FailOver();
        VolumeRecord current = record!;
        using GuestClient guest = await GuestClient.ConnectAsync(endpoint);
        (record, refusesGuests) = (older, true);
        CutGuestLinks();
        int before = Volatile.Read(ref reads);
        Task<BlockStatus> write = guest.Disk.FillAsync(0xaa);
        await UntilAsync(() => write.IsCompleted || Volatile.Read(ref reads) > before + 2);

        (record, refusesGuests) = (current, false);

        (await CompletedAsync(write)).ShouldBe(BlockStatus.Ok);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task A_guest_or_front_returns_to_its_primary_if_a_newer_term_is_lost_before_the_promotion(bool isGuest)
    {
        using GuestClient? guest = isGuest ? await GuestClient.ConnectAsync(NewEndpoint()) : null;
        await using VolumeFront? front = isGuest ? null : await ConnectedAsync();
        VolumeRecord before = record!;
        servedTerm = 0;
        FailOver();
        CutGuestLinks();
        frontLink?.End("cut");
        await UntilAsync(() => Volatile.Read(ref triedTerm) == 2);

        (record, servedTerm) = (before with { Revision = Token + 2, RollbackTerm = 1 }, 1);

        (await CompletedAsync(guest?.Disk.FillAsync(0xaa) ?? front!.FillAsync(0xaa))).ShouldBe(BlockStatus.Ok);
    }

    [Fact]
    public async Task An_idle_front_sets_no_timer_but_its_next_request_leaves_a_frozen_primary()
    {
        await using VolumeFront front = await ConnectedAsync();
        (await front.FillAsync(0xaa)).ShouldBe(BlockStatus.Ok);
        await UntilAsync(() => time.SinceLastTimer > TimeSpan.FromSeconds(5));

        disks["a"].Gate = (_, _) => new TaskCompletionSource().Task;
        FailOver();

        (await CompletedAsync(front.FillAsync(0xbb))).ShouldBe(BlockStatus.Ok);
        await disks["b"].ShouldHoldAsync(0xbb);
    }

    [Theory]
    [InlineData(true, true, BlockStatus.Ok)]
    [InlineData(true, false, BlockStatus.IoError)]
    [InlineData(false, true, BlockStatus.Ok)]
    [InlineData(false, false, BlockStatus.IoError)]
    public async Task A_failed_flush_is_repeated_on_the_same_node_only_after_a_recopy(bool isGuest, bool recopies, BlockStatus expected)
    {
        using GuestClient? guest = isGuest ? await GuestClient.ConnectAsync(NewEndpoint()) : null;
        await using VolumeFront? front = isGuest ? null : await ConnectedAsync();
        IBlockDevice disk = guest?.Disk ?? (IBlockDevice)front!;
        (await disk.FillAsync(0xaa)).ShouldBe(BlockStatus.Ok);
        disks["a"].Fault = (_, _) => BlockStatus.IoError;
        Task<BlockStatus> flush = disk.FlushAsync().AsTask();

        disks["a"].Fault = null;
        (life, recoveredLife) = recopies ? ("reopened", life) : (life, "");
        CutGuestLinks();
        frontLink?.End("cut");

        (await CompletedAsync(flush)).ShouldBe(expected);
    }

    [Fact]
    public async Task A_failed_lookup_of_a_volume_delays_the_next_one()
    {
        LookupTurns turns = new(time);
        (await turns.RunAsync("v.test", () => Task.FromResult(1), CancellationToken.None)).ShouldBe(1);
        await Should.ThrowAsync<IOException>(() => turns.RunAsync<int>("v.test", () => throw new IOException(), CancellationToken.None));

        Task<int> next = turns.RunAsync("v.test", () => Task.FromResult(2), CancellationToken.None);

        next.IsCompleted.ShouldBeFalse();
        (await CompletedAsync(next)).ShouldBe(2);
    }

    [Fact]
    public async Task Writes_that_block_a_thread_in_the_former_primary_or_wait_behind_it_are_repeated_on_the_new_one()
    {
        usesThreads = true;
        await using VolumeFront front = await ConnectedAsync();
        LocalLink former = (LocalLink)frontLink!;
        TaskCompletionSource blocked = new(TaskCreationOptions.RunContinuationsAsynchronously);
        using ManualResetEventSlim disk = new();
        disks["a"].Gate = (_, _) =>
        {
            blocked.TrySetResult();
            disk.Wait();
            return Task.CompletedTask;
        };
        try
        {
            Task<BlockStatus> first = Task.Run(() => front.WriteAsync(0, new byte[] { 1 }).AsTask());
            await blocked.Task;
            Task<BlockStatus> second = Task.Run(() => front.WriteAsync(1, new byte[] { 2 }).AsTask());

            FailOver();

            (await CompletedAsync(first)).ShouldBe(BlockStatus.Ok);
            (await CompletedAsync(second)).ShouldBe(BlockStatus.Ok);
            former.Drained.IsCompleted.ShouldBeFalse();
        }
        finally
        {
            disk.Set();
        }

        await former.Drained;
        disks["b"].Content[..2].ToArray().ShouldBe([1, 2]);
        disks["a"].Content[1].ShouldBe<byte>(0);
    }

    [Fact]
    public async Task A_read_that_hangs_in_the_former_primary_does_not_touch_the_callers_buffer_later()
    {
        await using VolumeFront front = await ConnectedAsync();
        TaskCompletionSource hang = new();
        disks["a"].Gate = (_, _) => hang.Task;
        disks["a"].Content.Fill(0xaa);
        disks["b"].Content.Fill(0xbb);
        byte[] block = new byte[4096];
        Task<BlockStatus> read = front.ReadAsync(0, block).AsTask();

        FailOver();
        (await CompletedAsync(read)).ShouldBe(BlockStatus.Ok);
        hang.SetResult();
        await UntilAsync(() => disks["a"].Reads == 1);

        block.Distinct().ShouldHaveSingleItem().ShouldBe<byte>(0xbb);
    }

    [Fact]
    public async Task A_disk_error_that_a_failover_cures_does_not_reach_the_user()
    {
        await using VolumeFront front = await ConnectedAsync();
        disks["a"].Fault = (_, _) => BlockStatus.NoSpace;
        int before = Volatile.Read(ref reads);
        Task<BlockStatus> write = front.FillAsync(0xaa);
        await UntilAsync(() => Volatile.Read(ref reads) > before + 2);

        FailOver();

        (await CompletedAsync(write)).ShouldBe(BlockStatus.Ok);
        await disks["b"].ShouldHoldAsync(0xaa);
    }

    [Theory]
    [InlineData(BlockStatus.NoSpace, RequestFlags.None)]
    [InlineData(BlockStatus.NoSpace, RequestFlags.ForceUnitAccess)]
    [InlineData(BlockStatus.IoError, RequestFlags.None)]
    public async Task A_write_that_the_disk_rejects_for_a_moment_succeeds(BlockStatus error, RequestFlags flags)
    {
        await using VolumeFront front = await ConnectedAsync();
        int attempts = 0;
        disks["a"].Fault = (_, _) => Interlocked.Increment(ref attempts) <= 2 ? error : BlockStatus.Ok;
        byte[] block = [.. Enumerable.Repeat<byte>(0xaa, 4096)];

        (await CompletedAsync(front.WriteAsync(0, block, flags).AsTask())).ShouldBe(BlockStatus.Ok);

        await disks["a"].ShouldHoldAsync(0xaa);
    }

    [Fact]
    public async Task A_guests_write_that_found_the_pool_full_is_repeated_on_a_new_link_to_the_same_primary()
    {
        using GuestClient guest = await GuestClient.ConnectAsync(NewEndpoint());
        (await guest.Disk.FillAsync(0xaa)).ShouldBe(BlockStatus.Ok);
        disks["a"].Fault = (_, _) => BlockStatus.NoSpace;
        Task<BlockStatus> write = guest.Disk.FillAsync(0xbb);
        int readsBefore = reads;
        await UntilAsync(() => reads > readsBefore);

        guestLinks.Last().End("cut");
        disks["a"].Fault = null;

        (await CompletedAsync(write)).ShouldBe(BlockStatus.Ok);
    }

    [Fact]
    public async Task A_pool_that_was_full_for_a_moment_does_not_shorten_the_wait_for_the_next_cure()
    {
        await using VolumeFront front = await ConnectedAsync();
        int attempts = 0;
        disks["a"].Fault = (_, _) => Interlocked.Increment(ref attempts) == 2 ? BlockStatus.Ok : BlockStatus.NoSpace;
        (await CompletedAsync(front.FillAsync(0xaa))).ShouldBe(BlockStatus.Ok);
        time.Advance(TimeSpan.FromSeconds(20));
        DateTimeOffset start = time.GetUtcNow();

        (await CompletedAsync(front.FillAsync(0xbb))).ShouldBe(BlockStatus.NoSpace);

        (time.GetUtcNow() - start).TotalSeconds.ShouldBeGreaterThanOrEqualTo(30);
    }

    [Theory]
    [InlineData(SecondaryState.Stale, 0, 29)]
    [InlineData(SecondaryState.InSync, 30, 600)]
    public async Task A_disk_error_that_no_failover_cures_reaches_the_user(SecondaryState secondary, int leastSeconds, int mostSeconds)
    {
        record = record! with { SecondaryState = secondary };
        await using VolumeFront front = await ConnectedAsync();
        disks["a"].Fault = (_, _) => BlockStatus.IoError;
        DateTimeOffset start = time.GetUtcNow();

        (await CompletedAsync(front.FillAsync(0xaa))).ShouldBe(BlockStatus.IoError);

        (time.GetUtcNow() - start).TotalSeconds.ShouldBeInRange(leastSeconds, mostSeconds);
        (await front.FillAsync(0xaa)).ShouldBe(BlockStatus.IoError, "the next error does not wait for the clock");
    }

    [Fact]
    public async Task A_new_front_does_not_take_over_the_grant_of_an_earlier_front_of_its_node()
    {
        await using VolumeFront front = Start(token: 0);
        await UntilAsync(() => Volatile.Read(ref reads) > 2);
        reports.All().ShouldBeEmpty();

        record = record! with { Revision = 6, Consumers = [] };
        await UntilAsync(() => reports.All().Count == 1);
        record = record with { Revision = 7, Consumers = [new("x", 7, ConsumerAccess.Exclusive)] };

        (await CompletedAsync(front.Granted)).ShouldBe(7);
        reports.All().ShouldHaveSingleItem().Token.ShouldBe(7);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task A_record_that_is_lost_or_older_than_the_grant_revokes_nothing(bool isLost)
    {
        VolumeRecord current = record!;
        record = isLost ? null : current with { Revision = Token - 1, Consumers = [] };
        await using VolumeFront front = Start(Token);
        Task<BlockStatus> write = front.FillAsync(0xaa);
        await UntilAsync(() => Volatile.Read(ref reads) > 2);

        record = current with { Revision = Token + 1 };

        (await CompletedAsync(write)).ShouldBe(BlockStatus.Ok);
    }

    [Fact]
    public async Task A_resumed_front_fails_if_the_primary_lost_its_cache_however_often_it_is_resumed()
    {
        using TempDirectory directory = new();
        async Task<BlockStatus> ResumeAndWriteAsync()
        {
            await using VolumeFront front = Start(Token, directory.File("cache"));
            return await CompletedAsync(front.FillAsync(0xaa));
        }

        (await ResumeAndWriteAsync()).ShouldBe(BlockStatus.Ok);
        (await ResumeAndWriteAsync()).ShouldBe(BlockStatus.Ok);

        life = "after a power loss";

        (await ResumeAndWriteAsync()).ShouldBe(BlockStatus.IoError);
        (await ResumeAndWriteAsync()).ShouldBe(BlockStatus.IoError);
    }

    Task<VolumeRecord?> IVolumeRecordStore.ReadAsync(CancellationToken token)
    {
        Interlocked.Increment(ref reads);
        return Task.FromResult<VolumeRecord?>(record);
    }

    Task<RecordChange> IVolumeRecordStore.TryCreateAsync(VolumeRecord first, CancellationToken token) => throw new NotSupportedException();

    Task<RecordChange> IVolumeRecordStore.TryReplaceAsync(VolumeRecord expected, VolumeRecord next, CancellationToken token) =>
        throw new NotSupportedException();

    Task IVolumeRecordStore.DeleteAsync(CancellationToken token) => throw new NotSupportedException();

    private VolumeFront Start(long token, string? cacheFile = null) => VolumeFront.Start(
        new("test", "v", "v", LengthBytes, ConsumerAccess.Exclusive, token) { CacheFile = cacheFile },
        new(this, _ => Task.FromResult(false)),
        new("x", ConnectAsync, reports, time, NullLogger.Instance));

    private Task<PrimaryLink> ConnectAsync(FrontTarget target, CancellationToken token) =>
        Serves(target.Term) && record?.ConsumerOn("x")?.Token == target.Token
            ? Task.FromResult<PrimaryLink>(
                frontLink = new LocalLink(disks[target.Primary], CacheOf(target.Primary), new(), usesThreads ? new() : null))
            : throw new IOException("refused");

    private bool Serves(long term)
    {
        Volatile.Write(ref triedTerm, term);
        return servedTerm < 0 || servedTerm == term;
    }

    private async Task<VolumeFront> ConnectedAsync()
    {
        VolumeFront front = Start(Token);
        await UntilAsync(() => front.Obstacle is null);
        return front;
    }

    private GuestEndpoint NewEndpoint(GuestNotes? notes = null)
    {
        record = record! with { Consumers = [] };
        GuestNode node = new("x", _ => null, ConnectGuestAsync, time, NullLogger.Instance) { ServesAllVolumes = true, Notes = notes };
        return new(new("test", "v", "v"), new(this, _ => Task.FromResult(false)), node, follows: true);
    }

    private Task<PrimaryLink> ConnectGuestAsync(GuestTarget target, CancellationToken token)
    {
        string primary = refusesGuests || !Serves(target.Primary.Term) ? throw new IOException("refused") : target.Primary.Node;
        PrimaryCache cache = CacheOf(primary) with { Ticket = target.Ticket };
        PrimaryLink link = new DirectLink(disks[primary], cache, new(), _ => Task.FromResult(true));
        guestLinks.Enqueue(link);
        return Task.FromResult(link);
    }

    private PrimaryCache CacheOf(string node) =>
        PrimaryCache.Parse(node, PrimaryCache.Parse(node, $"{life}/{recoveredLife}/complete/{losses}").Description);

    /// <summary>The record changes within its term, and is restored before the link ends. Then the secondary takes over.</summary>
    private async Task RestoreAndFailOverAsync(SecondaryState state, Func<Task<BlockStatus>> writeAsync)
    {
        VolumeRecord backup = record!;
        record = backup with { SecondaryState = state, Revision = backup.Revision + 1 };

        // The second read begins after the first one was noted.
        int wanted = Volatile.Read(ref reads) + 2;
        await UntilAsync(() =>
        {
            _ = writeAsync();
            time.Advance(RestoreWatch.RefreshInterval);
            return Volatile.Read(ref reads) >= wanted;
        });
        (record, servedTerm) = (backup, 2);
        frontLink?.End("the primary is gone");
        CutGuestLinks();
        int before = Volatile.Read(ref reads);
        await UntilAsync(() => Volatile.Read(ref reads) > before + 2);
        FailOver();
    }

    private void CutGuestLinks() => Array.ForEach(guestLinks.ToArray(), link => link.End("cut"));

    private void FailOver() => record = record!.TakenOver("b", SecondaryState.Stale) with { Revision = record.Revision + 1 };

    private async Task<T> CompletedAsync<T>(Task<T> task)
    {
        await UntilAsync(() => task.IsCompleted);
        return await task;
    }

    private Task UntilAsync(Func<bool> condition) => Eventually.TrueAsync(
        () =>
        {
            bool holds = condition();
            time.Advance(holds ? TimeSpan.Zero : TimeSpan.FromMilliseconds(500));
            return holds;
        },
        "the front gets on");

    /// <summary>One connection of a guest that is alive.</summary>
    private sealed class GuestClient : INbdClientConnection, IDisposable
    {
        public required string ExportName { get; init; }

        public GuestFront Disk { get; private set; } = null!;

        public bool IsAborted { get; private set; }

        public NbdPeer Peer { get; } = new(NbdPeer.UnixAddress);

        public NbdClientState State => IsAborted ? NbdClientState.Cut : NbdClientState.Connected;

        public static async Task<GuestClient> ConnectAsync(GuestEndpoint endpoint, string exportName = "")
        {
            GuestClient client = new() { ExportName = exportName };
            client.Disk = await GuestFront.OpenAsync(endpoint, client, isInHandshake: true, CancellationToken.None);
            return client;
        }

        public Task<bool> ProveAliveAsync() => Task.FromResult(true);

        public void Abort() => IsAborted = true;

        public void Dispose() => Disk.End();
    }

    private sealed class WatchedClock : FakeTimeProvider
    {
        private long lastTimerAt;

        public TimeSpan SinceLastTimer => GetElapsedTime(Volatile.Read(ref lastTimerAt));

        public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period)
        {
            Volatile.Write(ref lastTimerAt, GetTimestamp());
            return base.CreateTimer(callback, state, dueTime, period);
        }
    }

    private class Disk() : MemoryDisk(VolumeFrontTests.LengthBytes), IClientDevice
    {
        public void End()
        {
        }
    }

    /// <summary>MemoryDisk allocates for each request.</summary>
    private sealed class NullDisk : Disk, IBlockDevice
    {
        public ReadOnlyMemory<byte> LastSource { get; private set; }

        ValueTask<BlockStatus> IBlockDevice.WriteAsync(long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags)
        {
            LastSource = source;
            return new(BlockStatus.Ok);
        }
    }
}
