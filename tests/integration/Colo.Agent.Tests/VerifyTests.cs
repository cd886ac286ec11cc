using System.Globalization;
using Colo.Contracts;
using Colo.Nbd.Client;
using Colo.Testing;
using Grpc.Core;
using static Colo.Agent.Tests.AgentPair;

namespace Colo.Agent.Tests;

/// <summary>Two real agents compare their disks while a guest writes.</summary>
public class VerifyTests(PairFixture fixture) : IClassFixture<PairFixture>
{
    private const int BlockBytes = 64 << 10;

    private AgentPair Pair => fixture.Pair;

    private AgentUnderTest A => fixture.Pair.A;

    [Fact]
    public async Task Bytes_that_changed_on_the_secondary_are_found_and_repaired_while_the_guest_writes()
    {
        string uid = await Pair.CreateAsync("rotten");
        await Guest.WriteAsync(A.GuestUri(uid), 0x61, "8M", "4M");
        Divergence.Cause(Pair.B.DiskPath(uid), 9 << 20);
        Divergence.Cause(Pair.B.DiskPath(uid), (11 << 20) + BlockBytes - 5);

        // A hole on the primary.
        Divergence.Cause(Pair.B.DiskPath(uid), SizeBytes - 5);

        await using BusyGuest guest = BusyGuest.Start(A.GuestUri(uid));
        VerifyReport done = await VerifyAsync(uid, "first");
        await guest.StopAsync();
        done.State.ShouldBe(VerifyState.Completed, done.Message);
        done.DifferentBytes.ShouldBe(3 * BlockBytes);
        done.FirstDifference.ShouldBe(9 << 20);
        await Guest.ExpectEqualAsync(A.DiskPath(uid), Pair.B.DiskPath(uid));
        await Guest.ExpectDiskAsync(Pair.B.DiskPath(uid), 0x61, "8M", "4M");
        (await A.ScrapeAsync())
            .ShouldContain($"colo_verify_different_bytes_total{{volume=\"{uid}\",namespace=\"test\",node=\"a\"}} {3 * BlockBytes}");
        await A.LoggedAsync($"the first at offset {9 << 20}");

        (await VerifyAsync(uid, "second")).DifferentBytes.ShouldBe(0);
        (await A.StatusAsync(uid)).SecondaryState.ShouldBe(SecondaryState.InSync);
    }

    [Theory, InlineData(true), InlineData(false), Trait("Run", "rare")]
    public async Task Damage_on_a_medium_is_repaired_although_its_page_cache_has_the_right_data(bool isPrimary)
    {
        await using AgentPair pair = await StartOnForgetfulPoolsAsync();
        string uid = await pair.CreateAsync("cached");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x61, "8M", "64k");
        (isPrimary ? pair.PoolOfA : pair.PoolOfB)!.DamageMedium(0x61);

        (await VerifyAsync(uid, "first", pair.A)).RepairedBytes.ShouldBeGreaterThan(0);
        (await VerifyAsync(uid, "second", pair.A)).RepairedBytes.ShouldBe(0);
    }

    [Fact]
    public async Task A_failover_to_the_last_checkpoint_keeps_a_repair_and_discards_later_writes()
    {
        string uid = await Pair.CreateAsync("reverted", RecoveryPoint.LastCheckpoint);
        await Guest.WriteAsync(A.GuestUri(uid), 0x61, "0", "128k");
        await A.Client.CheckpointAsync(new CheckpointRequest { Volume = Ref(uid, 1) });
        await Guest.WriteAsync(A.GuestUri(uid), 0x62, "64k", "4k");
        Divergence.Cause(Pair.B.DiskPath(uid), 17);
        await ChangeBehindAsync(Pair.B.DiskPath(uid), (2 * BlockBytes) - 1, 1);
        VerifyReport done = await VerifyAsync(uid, "first");
        (done.DifferentBytes, done.RepairedBytes).ShouldBe((BlockBytes, 4096));

        await Pair.B.Client.StopAsync(new StopRequest { Volume = Ref(uid, Pair.RecordTakeover(uid)), Failover = true });

        await Guest.ExpectAsync(Pair.B.GuestUri(uid), 0x61, "0", "128k");
    }

    [Fact, Trait("Run", "rare")]
    public async Task Equal_disks_show_no_difference_however_busy_the_guest_is()
    {
        string uid = await Pair.CreateAsync("busy");
        await using BusyGuest guest = BusyGuest.Start(A.GuestUri(uid));
        for (int run = 0; run < 10; run++)
        {
            VerifyReport done = await VerifyAsync(uid, $"run-{run}");
            done.State.ShouldBe(VerifyState.Completed, done.Message);
            done.DifferentBytes.ShouldBe(0, $"run {run}, first at {done.FirstDifference}");
            done.CheckedBytes.ShouldBe(SizeBytes);
        }

        (await guest.StopAsync()).ShouldBeGreaterThan(100, "writes of the guest");
        await Guest.ExpectEqualAsync(A.DiskPath(uid), Pair.B.DiskPath(uid));
    }

    [Fact]
    public async Task A_verify_ends_with_the_secondary_and_only_one_runs_at_a_time()
    {
        string uid = await Pair.CreateAsync("detached");
        await Guest.WriteAsync(A.GuestUri(uid), 0x62, "0", "16M");
        await A.Client.VerifyAsync(new VerifyRequest { Volume = Ref(uid, 1), Id = "slow", MaxBytesPerSecond = 1 });
        RpcException refused = await Should.ThrowAsync<RpcException>(
            async () => await A.Client.VerifyAsync(new VerifyRequest { Volume = Ref(uid, 1), Id = "other" }));
        refused.StatusCode.ShouldBe(StatusCode.FailedPrecondition);

        await A.Client.DetachSecondaryAsync(new DetachSecondaryRequest { Volume = Ref(uid, 1) });
        (await EndAsync(uid)).State.ShouldBe(VerifyState.Interrupted);
        refused = await Should.ThrowAsync<RpcException>(async () => await A.Client.VerifyAsync(new VerifyRequest { Volume = Ref(uid, 1) }));
        refused.Status.Detail.ShouldContain("not in sync");
        refused = await Should.ThrowAsync<RpcException>(
            async () => await Pair.B.Client.VerifyAsync(new VerifyRequest { Volume = Ref(uid, 1) }));
        refused.StatusCode.ShouldBe(StatusCode.FailedPrecondition);
    }

    [Fact]
    public async Task Checksums_are_fenced_as_the_replication_target_is()
    {
        string uid = await Pair.CreateAsync("fenced");
        (await Should.ThrowAsync<NbdClientException>(() => ConnectAsync(ReplicationNameOf(uid, 2)))).Message
            .ShouldContain("must be prepared with term 2");
        await using NbdClientDevice checksums = await ConnectAsync(ReplicationNameOf(uid, 1));
        byte[] checksum = new byte[32];
        (await checksums.ReadAsync(0, checksum)).ShouldBe(Blocks.BlockStatus.Ok);
        (await checksums.WriteAsync(0, checksum)).ShouldBe(Blocks.BlockStatus.NotPermitted);

        // A new attachment.
        await A.Client.DetachSecondaryAsync(new DetachSecondaryRequest { Volume = Ref(uid, 1) });
        await Eventually.TrueAsync(
            async () => (await Pair.B.StatusAsync(uid)).State == ReplicaState.Prepared, "b has found that it misses writes");
        await Pair.B.Client.StartAsync(new StartRequest { Volume = Ref(uid, 1) });
        await A.Client.AttachSecondaryAsync(new AttachSecondaryRequest { Volume = Ref(uid, 1), Peer = Pair.PeerB, Wait = true });
        (await checksums.ReadAsync(0, checksum)).ShouldNotBe(Blocks.BlockStatus.Ok);
    }

    private static string ReplicationNameOf(string uid, long term) =>
        string.Create(CultureInfo.InvariantCulture, $"{uid}@{term}/checksums");

    private Task<NbdClientDevice> ConnectAsync(string export)
    {
        string[] address = Pair.B.ReplicationAddress.Split(':');
        return NbdClient.ConnectAsync(new NbdClientOptions
        {
            Endpoint = NbdEndpoint.Tcp(address[0], int.Parse(address[1], CultureInfo.InvariantCulture), export, useTls: false),
        });
    }

    [Fact]
    public async Task A_snapshot_is_repaired_on_both_copies_from_the_blocks_that_are_intact()
    {
        string uid = await Pair.CreateAsync("layers");
        (await Guest.IoAsync(A.GuestUri(uid), "write -P 16 0 1M", "write -P 32 1M 2M")).EnsureSuccess();
        await Pair.CutAsync(uid, 1);
        await Pair.CutAsync(uid, 2);
        await Guest.WriteAsync(A.GuestUri(uid), 48, "0", "2M");
        await Pair.CutAsync(uid, 3);
        await Pair.CutAsync(uid, 4, withSecondary: false);
        await A.FlipInLayerAsync(uid, 2, 16);
        await Pair.B.FlipInLayerAsync(uid, 2, 32);

        // All snapshots share this block with the disk.
        Divergence.Cause(Pair.B.DiskPath(uid), 2 << 20);
        VerifyReport done = await VerifyAsync(uid, "first");

        done.State.ShouldBe(VerifyState.Completed, done.Message);
        done.Message.ShouldMatch("repaired.*16.* on the primary, 16.* on the secondary.*12.* of snapshots differ");
        await ChooseAsync(uid, BlockChoice.Primary);
        foreach (AgentUnderTest agent in new[] { A, Pair.B })
        {
            await Guest.ExpectAsync(await agent.SnapshotUriAsync(uid, 1), 16, "0", "1M");
            await Guest.ExpectAsync(await agent.SnapshotUriAsync(uid, 1), 32, "1M", "2M");
        }

        (await VerifyAsync(uid, "second")).Message.ShouldBeEmpty();
    }

    [Fact]
    public async Task A_snapshot_that_is_damaged_on_both_copies_fails_the_verify_until_it_is_deleted()
    {
        string uid = await Pair.CreateAsync("unknown");
        await Guest.WriteAsync(A.GuestUri(uid), 16, "0", "16k");
        await Pair.CutAsync(uid, 1);
        await Guest.WriteAsync(A.GuestUri(uid), 32, "0", "16k");
        await Task.WhenAll(A.FlipInLayerAsync(uid, 1, 16), Pair.B.FlipInLayerAsync(uid, 1, 16));

        VerifyReport done = await VerifyAsync(uid, "damaged");

        done.State.ShouldBe(VerifyState.Failed);
        done.Message.ShouldContain($"{SnapshotIdentity.IdOf(1)} is damaged on both copies in 16.0 KiB (offset+length: 0+16384)");
        await Task.WhenAll(A.RemoveSnapshotAsync(uid, 1), Pair.B.RemoveSnapshotAsync(uid, 1));
        (await VerifyAsync(uid, "deleted")).State.ShouldBe(VerifyState.Completed);
    }

    [Fact]
    public async Task The_other_version_returns_to_the_disk_and_to_exactly_the_snapshots_that_share_the_block()
    {
        string uid = await Pair.CreateAsync("chosen");
        await Pair.CutAsync(uid, 1);

        // The primary has lost this write. Its zeroes are right only for the first snapshot.
        await using (NbdClientDevice secondary = await ConnectAsync($"{uid}@1/repairs"))
        {
            (await secondary.WriteAsync(0, Enumerable.Repeat((byte)16, 8192).ToArray())).ShouldBe(Blocks.BlockStatus.Ok);
        }

        await Pair.CutAsync(uid, 2);
        await Pair.CutAsync(uid, 3);
        (await VerifyAsync(uid, "first")).State.ShouldBe(VerifyState.Completed);
        await Guest.ExpectAsync(await Pair.B.SnapshotUriAsync(uid, 2), 16, "0", "8k");
        await Pair.CutAsync(uid, 4);
        await Guest.WriteAsync(A.GuestUri(uid), 32, "4k", "4k");
        await using (await NbdClient.ConnectAsync(new NbdClientOptions { Endpoint = NbdEndpoint.Unix(A.GuestSocket(uid), uid) }))
        {
            (await Should.ThrowAsync<RpcException>(() => VerifyAsync(uid, VerifyId.New(BlockChoice.Other)))).Status.Detail
                .ShouldContain("in use");
        }

        (await ChooseAsync(uid, BlockChoice.Other)).ShouldContain("4.0 KiB were written since");

        foreach (AgentUnderTest agent in new[] { A, Pair.B })
        {
            await Guest.ExpectDiskAsync(agent.DiskPath(uid), 16, "0", "4k");
            await Guest.ExpectDiskAsync(agent.DiskPath(uid), 32, "4k", "4k");
            for (int snapshot = 1; snapshot <= 4; snapshot++)
            {
                await Guest.ExpectAsync(await agent.SnapshotUriAsync(uid, snapshot), (byte)(snapshot == 1 ? 0 : 16), "0", "8k");
            }

            (await agent.StatusAsync(uid)).SavedBlocks.Blocks.ShouldBe(0);
        }
    }

    [Fact]
    public async Task A_copy_that_alone_has_a_saved_block_is_set_aside_instead_of_deleted()
    {
        string uid = await Pair.CreateAsync("only-saved");
        Divergence.Cause(Pair.B.DiskPath(uid));
        await VerifyAsync(uid, "first");
        await A.Client.DetachSecondaryAsync(new DetachSecondaryRequest { Volume = Ref(uid, 1) });
        VolumeRecord before = Pair.Record(uid);
        new VolumeRecordFile(Pair.ArbiterDirectory, uid)
            .TryReplace(before, before with { Secondary = "", SecondaryState = SecondaryState.None }).Done.ShouldBeTrue();

        VolumeRecord record = Pair.Record(uid);
        await Pair.B.Client.DeleteAsync(
            new DeleteRequest { Volume = Ref(uid, 1), RecordId = record.RecordId, RecordRevision = record.Revision });

        await Pair.B.LoggedAsync("blocks that a verify has saved");
        Directory.GetFiles(Pair.B.PoolDirectory, "verify.saved", SearchOption.AllDirectories).ShouldContain(path => path.Contains(uid));
    }

    [Fact]
    public async Task A_verify_completes_only_after_it_has_repaired_both_copies_and_their_snapshots_by_checksum()
    {
        string uid = await Pair.CreateAsync("flipped");
        await Guest.WriteAsync(A.GuestUri(uid), 16, "0", "16k");
        await Pair.CutAsync(uid, 1);
        await ChangeBehindAsync(A.DiskPath(uid), 9, 1);
        await ChangeBehindAsync(Pair.B.DiskPath(uid), 8192, 1);

        VerifyReport done = await VerifyAsync(uid, "first");

        (done.State, done.RepairedBytes, done.DifferentBytes).ShouldBe((VerifyState.Completed, 8192, 0), done.Message);
        foreach (AgentUnderTest agent in new[] { A, Pair.B })
        {
            VolumeStatus status = await agent.StatusAsync(uid);
            (status.Checksums.DamagedBytes, status.SavedBlocks.Blocks).ShouldBe((0, 0));
            await Guest.ExpectDiskAsync(agent.DiskPath(uid), 16, "0", "16k");
            await Guest.ExpectAsync(await agent.SnapshotUriAsync(uid, 1), 16, "0", "16k");
        }
    }

    private async Task<string> ChooseAsync(string uid, BlockChoice choice)
    {
        await Eventually.TrueAsync(async () => (await A.StatusAsync(uid)).GuestConnections == 0, "the guest has left");
        VerifyReport done = await VerifyAsync(uid, VerifyId.New(choice));
        done.State.ShouldBe(VerifyState.Completed, done.Message);
        return done.Message;
    }

    private async Task<VerifyReport> VerifyAsync(string uid, string id, AgentUnderTest? primary = null)
    {
        await (primary ?? A).Client.VerifyAsync(new VerifyRequest { Volume = Ref(uid, 1), Id = id });
        VerifyReport done = await EndAsync(uid, primary);
        done.Id.ShouldBe(id);
        return done;
    }

    private async Task<VerifyReport> EndAsync(string uid, AgentUnderTest? primary = null)
    {
        VerifyReport latest = new();
        await Eventually.TrueAsync(
            async () => (latest = (await (primary ?? A).StatusAsync(uid)).Verify).State != VerifyState.Running, "the verify ends");
        return latest;
    }

    private static async Task ChangeBehindAsync(string path, long offset, byte content)
    {
        await using FileStream disk = new(path, FileMode.Open, FileAccess.Write, FileShare.ReadWrite);
        disk.Position = offset;
        await disk.WriteAsync(new[] { content });
    }

    /// <summary>A guest (libnbd) with 32 writes in flight, many of them to the same few blocks.</summary>
    private sealed class BusyGuest : IAsyncDisposable
    {
        private const string Script =
            """
            import os, random, select, sys
            h.connect_uri(os.environ['URI'])
            count = 0
            def done(error):
                assert error.value == 0, error.value
                return 1
            while not select.select([sys.stdin], [], [], 0)[0]:
                while h.aio_in_flight() < 32:
                    length = random.randint(1, 16) * 4096
                    offset = random.randrange(0, (4 << 20) - length, 512)
                    if random.randrange(8) == 0:
                        h.aio_zero(length, offset, completion=done)
                    else:
                        h.aio_pwrite(nbd.Buffer.from_bytearray(bytearray(os.urandom(length))), offset, completion=done)
                    count += 1
                h.poll(-1)
            while h.aio_in_flight() > 0:
                h.poll(-1)
            print(count)
            """;

        private readonly RunningTool guest;

        private BusyGuest(RunningTool guest) => this.guest = guest;

        public static BusyGuest Start(string uri) => new(RunningTool.Start(
            "/usr/bin/python3", ["-m", "nbd", "-c", Script], new Dictionary<string, string>(StringComparer.Ordinal) { ["URI"] = uri }));

        /// <returns>How many writes were acknowledged.</returns>
        public async Task<long> StopAsync()
        {
            guest.Process.StandardInput.Close();
            return long.Parse((await guest.WaitAsync()).EnsureSuccess(), CultureInfo.InvariantCulture);
        }

        public ValueTask DisposeAsync() => guest.DisposeAsync();
    }
}
