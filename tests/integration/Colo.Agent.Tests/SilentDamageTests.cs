using Colo.Agent.Pools;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Nbd.Client;
using Colo.Testing;
using Colo.Testing.Disks;
using static Colo.Agent.Tests.AgentPair;

namespace Colo.Agent.Tests;

/// <summary>A disk returns wrong data without an error. Each volume begins with the same random content.</summary>
public sealed class SilentDamageTests
{
    private const int BlockBytes = SilentDamage.BlockBytes;
    private const long Bad = (5 << 20) + BlockBytes;

    private readonly byte[] content = new byte[SizeBytes];

    public SilentDamageTests() => new Random(1).NextBytes(content);

    [Fact]
    public async Task Damage_on_the_primary_is_answered_from_the_secondary_and_repaired()
    {
        await using AgentPair pair = await StartAsync();
        string uid = await CreateAsync(pair, "answered");
        foreach (DamageKind kind in Enum.GetValues<DamageKind>())
        {
            SilentDamage.Apply(pair.A.DiskPath(uid), Bad + ((int)kind << 20), kind);
        }

        (await Tool.RunAsync("fallocate", "--punch-hole", "--offset=12M", "--length=4k", pair.A.DiskPath(uid))).EnsureSuccess();

        await ExpectContentAsync(pair.A.GuestUri(uid));

        await ExpectRepairedAsync(pair.A, uid, blocks: 4);
        (await ReportAsync(pair.B, uid)).RepairedBlocks.ShouldBe(0);
        pair.Record(uid).SecondaryState.ShouldBe(SecondaryState.InSync);
    }

    [Fact]
    public async Task The_repair_of_a_block_also_heals_the_snapshot_that_shares_it()
    {
        await using AgentPair pair = await StartAsync();
        string uid = await CreateAsync(pair, "shared");
        await pair.CutAsync(uid, 1);
        SilentDamage.Apply(pair.A.DiskPath(uid), Bad);

        await ExpectContentAsync(pair.A.GuestUri(uid));
        await ExpectRepairedAsync(pair.A, uid, blocks: 1);
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x11, "5M", "1M");

        await ExpectContentAsync(await pair.A.SnapshotUriAsync(uid, 1));
    }

    [Fact]
    public async Task A_read_succeeds_if_each_copy_has_another_damaged_block_in_its_range()
    {
        await using AgentPair pair = await StartAsync();
        string uid = await CreateAsync(pair, "both");
        SilentDamage.Apply(pair.A.DiskPath(uid), Bad);
        SilentDamage.Apply(pair.B.DiskPath(uid), Bad + BlockBytes);

        await ExpectContentAsync(pair.A.GuestUri(uid));

        await ExpectRepairedAsync(pair.A, uid, blocks: 1);
        (await SilentDamage.VerifyAsync(pair.A, uid)).State.ShouldBe(VerifyState.Completed);
        await ExpectRepairedAsync(pair.B, uid, blocks: 1);
    }

    [Fact]
    public async Task A_repair_takes_no_other_block_from_the_secondary()
    {
        await using AgentPair pair = await StartAsync();
        string uid = await CreateAsync(pair, "neighbour");
        await pair.A.TerminateAsync();
        await pair.B.TerminateAsync();
        DateTime written = File.GetLastWriteTimeUtc(pair.B.DiskPath(uid));
        SilentDamage.Apply(pair.B.DiskPath(uid), Bad + BlockBytes);
        File.SetLastWriteTimeUtc(pair.B.DiskPath(uid), written);
        File.Delete(PoolLayout.ChecksumsIn(Path.GetDirectoryName(pair.B.DiskPath(uid))!));
        await pair.B.StartAsync();
        await pair.A.StartAsync();
        SilentDamage.Apply(pair.A.DiskPath(uid), Bad);

        await ExpectContentAsync(pair.A.GuestUri(uid));
        await ExpectRepairedAsync(pair.A, uid, blocks: 1);
    }

    [Fact]
    public async Task A_restarted_primary_saves_its_block_before_it_takes_one_without_a_checksum()
    {
        await using AgentPair pair = await StartAsync("--peer-timeout", "1m");
        string uid = await CreateAsync(pair, "loser");
        await pair.A.KillAsync();
        await pair.B.TerminateAsync();
        DateTime written = File.GetLastWriteTimeUtc(pair.B.DiskPath(uid));
        SilentDamage.Apply(pair.B.DiskPath(uid), Bad);
        File.SetLastWriteTimeUtc(pair.B.DiskPath(uid), written);
        File.Delete(PoolLayout.ChecksumsIn(Path.GetDirectoryName(pair.B.DiskPath(uid))!));
        File.Delete(Path.Combine(pair.A.BufferDirectory, pair.A.Node, uid, "lineage.journal"));

        // The secondary gives its blocks checksums 10 s after its start, so the primary must already wait for it.
        await pair.A.StartAsync();
        await pair.B.StartAsync();

        await Eventually.TrueAsync(async () => (await pair.B.StatusAsync(uid)).SavedBlocks?.Blocks == 1, "both copies have saved it");
        (await SilentDamage.VerifyAsync(pair.A, uid, BlockChoice.Other)).State.ShouldBe(VerifyState.Completed);
        await ExpectContentAsync(pair.A.GuestUri(uid));
    }

    [Fact]
    public async Task Damage_is_still_found_after_the_death_of_the_agent()
    {
        await using AgentPair pair = await StartAsync("--peer-timeout", "1m");
        string uid = await CreateAsync(pair, "killed");
        await pair.A.TerminateAsync();
        await pair.A.StartAsync();
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x11, $"{Bad + BlockBytes}", "4k");
        content.AsSpan((int)Bad + BlockBytes, BlockBytes).Fill(0x11);
        SilentDamage.Apply(pair.A.DiskPath(uid), Bad);
        await pair.A.KillAsync();
        await pair.A.StartAsync();

        await ExpectContentAsync(pair.A.GuestUri(uid));
        await ExpectRepairedAsync(pair.A, uid, blocks: 1);
    }

    [Fact]
    public async Task A_write_to_a_part_of_a_damaged_block_does_not_hide_the_damage()
    {
        await using AgentPair pair = await StartAsync();
        string uid = await CreateAsync(pair, "part");
        SilentDamage.Apply(pair.A.DiskPath(uid), Bad, DamageKind.Zeroed);

        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x11, $"{Bad + 512}", "512");
        content.AsSpan((int)Bad + 512, 512).Fill(0x11);

        await ExpectContentAsync(pair.A.GuestUri(uid));
        await ExpectRepairedAsync(pair.A, uid, blocks: 1);
    }

    [Fact]
    public async Task The_only_copy_fails_the_read_and_names_the_block_until_it_is_written()
    {
        await using AgentPair pair = await StartAsync();
        const string Uid = "alone";
        new VolumeRecordFile(pair.ArbiterDirectory, Uid).TryCreate(new(Uid, 1, "a", "", SecondaryState.None)).Done.ShouldBeTrue();
        await pair.A.Client.PrepareAsync(Request(Uid, 1, Role.Primary));
        await FillAsync(pair.A, Uid);
        SilentDamage.Apply(pair.A.DiskPath(Uid), Bad);

        await ExpectOnlyBadFailsAsync(pair.A, Uid);
        await pair.A.TerminateAsync();
        await pair.A.StartAsync();
        (await ReportAsync(pair.A, Uid)).Damaged.ShouldHaveSingleItem().OffsetBytes.ShouldBe(Bad);
        await pair.A.KillAsync();
        await pair.A.StartAsync();
        (await ReportAsync(pair.A, Uid)).Damaged.ShouldHaveSingleItem().OffsetBytes.ShouldBe(Bad);
        await ExpectOnlyBadFailsAsync(pair.A, Uid);

        await using (NbdClientDevice guest = await NbdClient.ConnectAsync(pair.A.GuestUri(Uid)))
        {
            (await guest.WriteAsync(Bad, new byte[512])).ShouldBe(BlockStatus.IoError, "no read could return it");
        }

        await Guest.WriteAsync(pair.A.GuestUri(Uid), 0x11, $"{Bad}", "4k");
        content.AsSpan((int)Bad, BlockBytes).Fill(0x11);
        await ExpectContentAsync(pair.A.GuestUri(Uid));
        (await ReportAsync(pair.A, Uid)).DamagedBytes.ShouldBe(0);
    }

    [Fact]
    public async Task A_resync_repairs_the_primary_from_a_stale_secondary_that_has_the_block()
    {
        await using AgentPair pair = await StartAsync();
        string uid = await CreateAsync(pair, "rescued");
        await pair.A.Client.DetachSecondaryAsync(new DetachSecondaryRequest { Volume = Ref(uid, 1) });
        await FillAsync(pair.A, uid);
        SilentDamage.Apply(pair.A.DiskPath(uid), Bad);

        await ResyncAsync(pair, uid);

        await ExpectRepairedAsync(pair.A, uid, blocks: 1);
        (await File.ReadAllBytesAsync(pair.B.DiskPath(uid))).ShouldBe(content);
    }

    [Fact]
    public async Task A_resync_carries_a_block_without_a_good_copy_as_damaged_and_it_still_fails_after_a_failover()
    {
        await using AgentPair pair = await StartAsync();
        string uid = await CreateAsync(pair, "carried");
        await pair.A.Client.DetachSecondaryAsync(new DetachSecondaryRequest { Volume = Ref(uid, 1) });
        new Random(2).NextBytes(content);
        await FillAsync(pair.A, uid);
        SilentDamage.Apply(pair.A.DiskPath(uid), Bad);

        await ResyncAsync(pair, uid);

        await ExpectOnlyBadFailsAsync(pair.A, uid);
        await pair.A.Client.ReleaseAsync(new ReleaseRequest { Volume = Ref(uid, 1) });
        await pair.B.Client.StopAsync(new StopRequest { Volume = Ref(uid, pair.RecordTakeover(uid)), Failover = true });
        await ExpectOnlyBadFailsAsync(pair.B, uid);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task A_further_copy_gets_the_secondarys_good_block_or_else_the_block_as_damaged(bool hasGoodCopy)
    {
        await using AgentPair pair = await StartAsync();
        await using AgentUnderTest c = await pair.StartThirdAsync();
        string uid = await CreateAsync(pair, "moved");
        SilentDamage.Apply(pair.A.DiskPath(uid), Bad);
        if (!hasGoodCopy)
        {
            SilentDamage.Apply(pair.B.DiskPath(uid), Bad, DamageKind.Zeroed);
        }

        ChangeRecord(pair, uid, record => record.WithAdded("c"));
        await c.Client.PrepareAsync(Request(uid, 1, Role.Secondary));
        await c.Client.StartAsync(new StartRequest { Volume = Ref(uid, 1), Resync = ResyncMode.Full });
        Peer next = new() { Node = "c", ReplicationAddress = c.ReplicationAddress };
        await pair.A.Client.AttachSecondaryAsync(new() { Volume = Ref(uid, 1), Peer = next, Wait = true });

        (await ReportAsync(c, uid)).Damaged.Select(range => range.OffsetBytes).ShouldBe(hasGoodCopy ? [] : [Bad]);
        byte[] moved = await File.ReadAllBytesAsync(c.DiskPath(uid));
        moved.AsSpan((int)Bad, hasGoodCopy ? 0 : BlockBytes).CopyTo(content.AsSpan((int)Bad));
        moved.ShouldBe(content);
    }

    /// <summary>One test, because each copy begins to cover itself only ten seconds after it was opened.</summary>
    [Fact, Trait("Run", "rare")]
    public async Task A_copy_whose_checksums_are_damaged_or_missing_loses_no_data_and_gets_them_again_while_it_runs()
    {
        Dictionary<string, Action<string>> faults = new(StringComparer.Ordinal)
        {
            ["header"] = sums => SilentDamage.Apply(sums, 0),
            ["entry"] = sums => SilentDamage.Apply(sums, 2 * BlockBytes),
            ["page"] = sums => SilentDamage.Apply(sums, 2 * BlockBytes, DamageKind.Zeroed),
            ["zeroed"] = sums => File.WriteAllBytes(sums, new byte[new FileInfo(sums).Length]),
            ["emptied"] = sums => File.WriteAllBytes(sums, []),
            ["deleted"] = File.Delete,
        };
        await using AgentPair pair = await StartAsync("--peer-timeout", "1m");
        foreach (string uid in faults.Keys)
        {
            await CreateAsync(pair, uid);
        }

        await pair.A.TerminateAsync();
        foreach ((string uid, Action<string> fault) in faults)
        {
            fault(Path.ChangeExtension(pair.A.DiskPath(uid), "sums"));
        }

        await pair.A.StartAsync();
        foreach (string uid in faults.Keys)
        {
            await ExpectContentAsync(pair.A.GuestUri(uid));
            await FillAsync(pair.A, uid, lengthBytes: 1 << 20);
        }

        pair.A.Log.ShouldNotContain(SilentDamage.Alarm);
        foreach (string uid in faults.Keys)
        {
            await Eventually.TrueAsync(async () => (await ReportAsync(pair.A, uid)).CoveredBytes == SizeBytes, $"{uid} is covered");
            SilentDamage.Apply(pair.A.DiskPath(uid), Bad);
            await ExpectContentAsync(pair.A.GuestUri(uid), uid);
        }
    }

    [Fact]
    public async Task A_volume_keeps_its_checksums_when_it_grows()
    {
        await using AgentPair pair = await StartAsync();
        string uid = await CreateAsync(pair, "grown");
        ChangeRecord(pair, uid, record => record with { MinSizeBytes = 2 * SizeBytes });
        await pair.A.Client.DetachSecondaryAsync(new DetachSecondaryRequest { Volume = Ref(uid, 1) });
        await pair.B.Client.PrepareAsync(Request(uid, 1, Role.Secondary));
        await pair.A.Client.PrepareAsync(Request(uid, 1, Role.Primary));
        await ResyncAsync(pair, uid);

        (await ReportAsync(pair.A, uid)).CoveredBytes.ShouldBe(2 * SizeBytes);
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x11, "31M", "1M");
        SilentDamage.Apply(pair.A.DiskPath(uid), Bad);
        SilentDamage.Apply(pair.A.DiskPath(uid), 31 << 20);

        await ExpectContentAsync(pair.A.GuestUri(uid));
        await Guest.ExpectAsync(pair.A.GuestUri(uid), 0x11, "31M", "1M");
    }

    [Fact]
    public async Task A_guest_that_changes_its_buffer_during_a_write_causes_no_alarm()
    {
        await using AgentPair pair = await StartAsync();
        string uid = await pair.CreateAsync("restless");

        await RestlessWriter.RunAsync(pair.A.GuestUri(uid), SizeBytes);

        await ExpectNoAlarmAsync(pair, uid);
    }

    [Theory, Trait("Run", "rare")]
    [InlineData(true)]
    [InlineData(false)]
    public async Task A_full_pool_causes_no_alarm(bool isOfPrimary)
    {
        await using AgentPair pair = await StartOnFaultyDisksAsync();
        string uid = await pair.CreateAsync("full");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x11, "0", "1M");
        Func<Task> makeRoom = await (isOfPrimary ? pair.DiskOfA! : pair.DiskOfB!).FillAsync();

        // The second write changes old blocks before it fails. The shutdown cannot store new pages of checksums.
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x22, "0", "1M");
        await Guest.IoAsync(pair.A.GuestUri(uid), "write -P 51 512k 8M");
        await Guest.ExpectAsync(pair.A.GuestUri(uid), 0x22, "0", "512k");
        await Task.WhenAll(pair.A.TerminateAsync(), pair.B.TerminateAsync());
        (pair.A.Log + pair.B.Log).ShouldNotContain(SilentDamage.Alarm);
        await makeRoom();
        await Task.WhenAll(pair.A.StartAsync(), pair.B.StartAsync());
        await Eventually.TrueAsync(async () => !(await pair.A.StatusAsync(uid)).Suspended, "the primary serves");
        await (pair.Record(uid).SecondaryState == SecondaryState.InSync ? Task.CompletedTask : ResyncAsync(pair, uid));
        await Eventually.TrueAsync(
            async () => await pair.A.StatusAsync(uid) is { Connected: true, Resync: null, BytesOutOfSync: 0 }, "the copies are in sync");

        await ExpectNoAlarmAsync(pair, uid);
    }

    private static async Task<ChecksumReport> ReportAsync(AgentUnderTest agent, string uid) =>
        (await agent.StatusAsync(uid)).Checksums.ShouldNotBeNull();

    private static void ChangeRecord(AgentPair pair, string uid, Func<VolumeRecord, VolumeRecord> change)
    {
        VolumeRecord current = pair.Record(uid);
        new VolumeRecordFile(pair.ArbiterDirectory, uid).TryReplace(current, change(current)).Done.ShouldBeTrue();
    }

    private static async Task ResyncAsync(AgentPair pair, string uid)
    {
        await Eventually.TrueAsync(
            async () => (await pair.B.StatusAsync(uid)).State is ReplicaState.Prepared or ReplicaState.Syncing, "b can be started");
        await pair.B.Client.StartAsync(new StartRequest { Volume = Ref(uid, 1) });
        await pair.A.Client.AttachSecondaryAsync(new AttachSecondaryRequest { Volume = Ref(uid, 1), Peer = pair.PeerB, Wait = true });
        pair.Record(uid).SecondaryState.ShouldBe(SecondaryState.InSync);
    }

    private static async Task ExpectNoAlarmAsync(AgentPair pair, string uid)
    {
        VerifyReport verify = await SilentDamage.VerifyAsync(pair.A, uid);
        (verify.State, verify.DifferentBytes).ShouldBe((VerifyState.Completed, 0), verify.Message);
        foreach (AgentUnderTest agent in new[] { pair.A, pair.B })
        {
            ChecksumReport report = await ReportAsync(agent, uid);
            (report.DamagedBytes, report.RepairedBlocks).ShouldBe((0, 0), agent.Log);
        }
    }

    private async Task<string> CreateAsync(AgentPair pair, string uid)
    {
        await FillAsync(pair.A, await pair.CreateAsync(uid));
        return uid;
    }

    private async Task FillAsync(AgentUnderTest primary, string uid, int lengthBytes = (int)SizeBytes)
    {
        await using NbdClientDevice guest = await NbdClient.ConnectAsync(primary.GuestUri(uid));
        (await guest.WriteAsync(0, content.AsMemory(0, lengthBytes), RequestFlags.ForceUnitAccess)).ShouldBe(BlockStatus.Ok);
    }

    /// <summary>nbdcopy skips what the server reports as a hole.</summary>
    private async Task ExpectContentAsync(string uri, string? message = null)
    {
        using TempDirectory directory = new(onTmpfs: true);
        (await Tool.RunAsync("nbdcopy", uri, directory.File("copy"))).EnsureSuccess();
        (await File.ReadAllBytesAsync(directory.File("copy")))[..content.Length].ShouldBe(content, message);
    }

    private async Task ExpectRepairedAsync(AgentUnderTest agent, string uid, int blocks)
    {
        await Eventually.TrueAsync(async () => (await ReportAsync(agent, uid)).DamagedBytes == 0, $"{agent.Node} is repaired");
        (await File.ReadAllBytesAsync(agent.DiskPath(uid))).ShouldBe(content);
        await Eventually.TrueAsync(async () => (await ReportAsync(agent, uid)).RepairedBlocks == blocks, $"it counts {blocks} repairs");
    }

    private async Task ExpectOnlyBadFailsAsync(AgentUnderTest primary, string uid)
    {
        await using NbdClientDevice guest = await NbdClient.ConnectAsync(primary.GuestUri(uid));
        byte[] read = new byte[SizeBytes];
        (await guest.ReadAsync(Bad, read.AsMemory(0, BlockBytes))).ShouldBe(BlockStatus.IoError);
        (await guest.ReadAsync(0, read.AsMemory(0, (int)Bad))).ShouldBe(BlockStatus.Ok);
        (await guest.ReadAsync(Bad + BlockBytes, read.AsMemory((int)Bad + BlockBytes))).ShouldBe(BlockStatus.Ok);
        content.AsSpan((int)Bad, BlockBytes).CopyTo(read.AsSpan((int)Bad));
        read.ShouldBe(content);
        (await ReportAsync(primary, uid)).Damaged.ShouldBe([new DiskRange { OffsetBytes = Bad, LengthBytes = BlockBytes }]);
    }
}
