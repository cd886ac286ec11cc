using System.Buffers.Binary;
using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Agent.Volumes;
using Colo.Blocks;
using Colo.Linux;
using Colo.Replication;
using Colo.Testing;

namespace Colo.Agent.Tests;

/// <summary>Lineage files that are torn, corrupt, rolled back, missing or of another version.</summary>
public sealed class LineageFilesTests : IDisposable
{
    private const long DiskBytes = 64L << 20;
    private const int Unit = ILineageStore.MapUnitBytes;

    /// <summary>One bit a grain of 4 KiB.</summary>
    private const int MapBytes = (int)(DiskBytes / 4096 / 8);
    private const int MapAt = 20480;

    private readonly TempDirectory directory = new(onTmpfs: true);

    private string MapPath => directory.File("lineage.map");

    private string RecordPath => directory.File("lineage.state");

    private string GuardPath => directory.File("lineage.seen");

    public void Dispose() => directory.Dispose();

    [Fact]
    public void The_next_peer_of_a_former_release_reads_as_a_further_peer()
    {
        byte[] former = [.. LineageJson.Write(new LineageRecord(), DiskBytes)[..^1], .. ""","nextPeer":{"node":"c","life":"1"}}"""u8];

        LineageRecord read = LineageJson.Read(former, DiskBytes);

        LineageJson.Read(LineageJson.Write(read, DiskBytes), DiskBytes).FurtherPeers.ShouldBe([new("c", "1")]);
    }

    [Fact]
    public void The_cache_losses_are_stored_and_are_zero_in_the_record_of_an_older_agent()
    {
        byte[] json = LineageJson.Write(new LineageRecord { Losses = new(3, 2) }, DiskBytes);
        JsonObject older = JsonNode.Parse(json)!.AsObject();
        (older.Remove("cacheLosses") && older.Remove("lastUnrecoveredLoss")).ShouldBeTrue();

        LineageJson.Read(json, DiskBytes).Losses.ShouldBe(new(3, 2));
        LineageJson.Read(JsonSerializer.SerializeToUtf8Bytes(older), DiskBytes).Losses.ShouldBe(new(0, 0));
    }

    [Fact]
    public void The_term_of_a_forced_failover_is_announced_and_stored()
    {
        LineageAnnouncement sent = new(new(3), default, GenerationId.New(), IsEqual: false, "a") { ForcedTerm = 2, Reported = new("", 0) };

        LineageJson.ReadAnnouncement(LineageJson.Write(sent)).ForcedTerm.ShouldBe(2);
        LineageJson.Read(LineageJson.Write(new LineageRecord { ForcedTerm = 2 }, DiskBytes), DiskBytes).ForcedTerm.ShouldBe(2);
    }

    [Fact]
    public void An_announcement_must_name_the_reported_state()
    {
        LineageAnnouncement sent = new(new(1), GenerationId.New(), GenerationId.New(), false, "a") { Reported = new("life", 4) };
        byte[] json = LineageJson.Write(sent);
        JsonObject older = JsonNode.Parse(json)!.AsObject();
        (older.Remove("reportedLife") && older.Remove("reportedWrites")).ShouldBeTrue();

        LineageJson.ReadAnnouncement(json).Reported.ShouldBe(sent.Reported);
        Should.Throw<JsonException>(() => LineageJson.ReadAnnouncement(JsonSerializer.SerializeToUtf8Bytes(older)));
    }

    [Theory]
    [InlineData("other", "disk", "another volume")]
    [InlineData("one", "other disk", "another replica")]
    public async Task The_map_of_another_volume_or_replica_is_rejected(string uid, string disk, string expected)
    {
        using TempDirectory replica = new();
        await using (LineageStore store = await LineageStore.OpenAsync(replica.Path, 1 << 20, uid: "one", diskIdentity: "disk"))
        {
            await store.WriteAsync(new() { Writes = 1 });
        }

        (await Should.ThrowAsync<StateFileException>(() => LineageStore.OpenAsync(replica.Path, 1 << 20, uid: uid, diskIdentity: disk)))
            .Message.ShouldContain(expected);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_grown_map_keeps_its_marks_and_has_none_in_the_new_space(bool wasInterrupted)
    {
        byte[] bits = new byte[3 * MapBytes];
        Random.Shared.NextBytes(bits.AsSpan(0, MapBytes));
        await MakeAsync(async store =>
        {
            await store.WriteActivityAsync([1, 2]);
            store.WriteMap(0, bits.AsSpan(0, MapBytes));
        });
        await File.AppendAllBytesAsync(MapPath, new byte[wasInterrupted ? 1000 : 0]);

        await LineageStore.GrowAsync(directory.Path, 3 * DiskBytes, null);
        await LineageStore.GrowAsync(directory.Path, 3 * DiskBytes, null);

        await using LineageStore grown = await LineageStore.OpenAsync(directory.Path, 3 * DiskBytes);
        (await grown.ReadActivityAsync()).ShouldBe([1, 2]);
        byte[] found = new byte[bits.Length];
        await grown.ReadMapAsync(0, found);
        found.ShouldBe(bits);
    }

    [Fact]
    public async Task What_was_written_is_read_back_by_the_next_process()
    {
        byte[] bits = new byte[MapBytes];
        Random.Shared.NextBytes(bits);
        await MakeAsync(async store =>
        {
            await store.WriteActivityAsync([1, 2]);
            store.WriteMap(0, bits.AsSpan(0, Unit));
            store.WriteMap(Unit * 2, bits.AsSpan(Unit * 2));
            store.WriteMap(Unit, bits.AsSpan(Unit, Unit));
        });
        await using LineageStore again = await OpenAsync();
        (await again.ReadActivityAsync()).ShouldBe([1, 2]);
        byte[] found = new byte[MapBytes];
        await again.ReadMapAsync(0, found);
        found.ShouldBe(bits);
        again.DamagedSectors.ShouldBe(0);
        Should.Throw<ArgumentException>(() => again.WriteMap(8, bits.AsSpan(0, Unit)), "a part of a unit has no checksum of its own");
    }

    [Fact]
    public async Task An_old_map_restored_into_the_same_file_is_detected()
    {
        await MakeAsync(store => store.WriteActivityAsync([1]));
        byte[] old = await File.ReadAllBytesAsync(MapPath);
        await MakeAsync(store => store.WriteActivityAsync([1, 2]));
        (await OldCopyAsync()).ShouldBeNull();
        await File.WriteAllBytesAsync(MapPath, old);
        (await OldCopyAsync()).ShouldNotBeNull().ShouldContain("lineage.map");
    }

    [Fact]
    public async Task A_missing_record_or_one_restored_with_or_without_its_map_is_detected()
    {
        await MakeAsync(store => store.WriteAsync(new() { Writes = 2 }));
        (byte[] record, byte[] map) = (await File.ReadAllBytesAsync(RecordPath), await File.ReadAllBytesAsync(MapPath));
        await MakeAsync(store => store.WriteAsync(new() { Writes = 3 }));
        (await OldCopyAsync()).ShouldBeNull();
        await File.WriteAllBytesAsync(RecordPath, record);
        (await OldCopyAsync()).ShouldNotBeNull().ShouldContain("had been at 3");
        await File.WriteAllBytesAsync(MapPath, map);
        (await OldCopyAsync()).ShouldNotBeNull().ShouldContain("had been at 3");
        File.Delete(RecordPath);
        (await OldCopyAsync()).ShouldNotBeNull().ShouldContain("had been at 3");
    }

    [Fact]
    public async Task Without_the_guard_the_state_still_detects_an_old_record_and_the_guard_is_recreated()
    {
        await MakeAsync(store => store.WriteAsync(new() { Writes = 3 }));
        File.Delete(GuardPath);
        (await OldCopyAsync(knownWrites: 4)).ShouldNotBeNull();
        await MakeAsync(store => store.WriteActivityAsync([7]));
        byte[] old = await File.ReadAllBytesAsync(MapPath);
        await MakeAsync(store => store.WriteActivityAsync([8]));
        await File.WriteAllBytesAsync(MapPath, old);
        (await OldCopyAsync()).ShouldNotBeNull();
    }

    [Fact]
    public async Task Only_the_damaged_sector_of_a_map_reads_as_all_changed()
    {
        await MakeAsync(store => store.WriteActivityAsync([1]));
        byte[] good = await File.ReadAllBytesAsync(MapPath);
        int sectors = (MapBytes + Unit - 1) / Unit;
        for (int sector = 0; sector < sectors; sector++)
        {
            foreach (int at in new[] { 0, 17, Unit - 1, Unit, 511 })
            {
                byte[] bad = [.. good];
                bad[MapAt + (sector * 512) + at] ^= 0x40;
                await ExpectDifferentAsync(bad, sector);
            }

            byte[] blank = [.. good];
            blank.AsSpan(MapAt + (sector * 512), 512).Clear();
            await ExpectDifferentAsync(blank, sector);
            byte[] swapped = [.. good];
            good.AsSpan(MapAt + ((sector + 1) % sectors * 512), 512).CopyTo(swapped.AsSpan(MapAt + (sector * 512)));
            await ExpectDifferentAsync(swapped, sector);
        }
    }

    [Fact]
    public async Task A_log_with_two_damaged_slots_is_refused_and_one_with_a_damaged_newest_slot_is_an_old_copy()
    {
        await MakeAsync(async store =>
        {
            await store.WriteActivityAsync([1]);
            await store.WriteActivityAsync([2]);
        });
        byte[] good = await File.ReadAllBytesAsync(MapPath);
        long Number(int slot) => BinaryPrimitives.ReadInt64LittleEndian(good.AsSpan(4096 + (slot * 8192) + 8));
        int newest = Number(0) > Number(1) ? 0 : 1;
        byte[] bad = [.. good];
        bad[4096 + (newest * 8192) + 24] ^= 1;
        await File.WriteAllBytesAsync(MapPath, bad);
        (await OldCopyAsync()).ShouldNotBeNull();
        bad[4096 + ((1 - newest) * 8192) + 24] ^= 1;
        await File.WriteAllBytesAsync(MapPath, bad);
        (await Should.ThrowAsync<StateFileException>(() => OldCopyAsync())).Error.ShouldBe(StateFileError.Torn);
    }

    [Fact]
    public async Task A_map_with_another_header_is_refused_by_name()
    {
        await MakeAsync(_ => ValueTask.CompletedTask);
        byte[] good = await File.ReadAllBytesAsync(MapPath);
        for (int at = 0; at < 28; at += 3)
        {
            byte[] bad = [.. good];
            bad[at] ^= 4;
            await ExpectRefusedAsync(bad, StateFileError.Torn);
        }

        byte[] blank = [.. good];
        blank.AsSpan(0, 28).Clear();
        await ExpectRefusedAsync(blank, StateFileError.Torn);
        await ExpectRefusedAsync(good[..^512], StateFileError.Torn);
        await ExpectRefusedAsync([], StateFileError.Torn);
        byte[] newer = [.. good];
        newer[8]++;
        BinaryPrimitives.WriteUInt32LittleEndian(newer.AsSpan(24), Crc32C.Of(newer.AsSpan(0, 24)));
        await ExpectRefusedAsync(newer, StateFileError.UnknownVersion);
    }

    [Fact]
    public async Task A_missing_map_is_reported_and_its_sequence_continues()
    {
        await MakeAsync(store => store.WriteActivityAsync([1]));
        File.Delete(MapPath);
        LineageStore.HasLostMap(directory.Path).ShouldBeTrue();
        await using LineageStore store = await LineageStore.OpenAsync(directory.Path, DiskBytes, isMapLost: true);
        (await store.FindOldCopyAsync(0)).ShouldBeNull("its record is the newest, and it is known that the map is none");
    }

    [Fact]
    public async Task A_map_that_disappears_unnoticed_is_not_replaced_by_an_empty_one()
    {
        await MakeAsync(store => store.WriteActivityAsync([1]));
        File.Delete(MapPath);

        (await Should.ThrowAsync<StateFileException>(OpenAsync)).Error.ShouldBe(StateFileError.Io);

        File.Exists(MapPath).ShouldBeFalse();
    }

    [Fact]
    public async Task A_damaged_or_newer_guard_is_refused_and_a_half_created_one_counts_as_empty()
    {
        await MakeAsync(async store =>
        {
            await store.WriteActivityAsync([1]);
            await store.FlushRollbackGuardAsync();
            await store.WriteActivityAsync([2]);
        });
        byte[] good = await File.ReadAllBytesAsync(GuardPath);
        byte[] bad = [.. good];
        bad[20] ^= 1;
        bad[512 + 20] ^= 1;
        await File.WriteAllBytesAsync(GuardPath, bad);
        (await Should.ThrowAsync<StateFileException>(OpenAsync)).Error.ShouldBe(StateFileError.Torn);
        await File.WriteAllBytesAsync(GuardPath, good[..600]);
        (await Should.ThrowAsync<StateFileException>(OpenAsync)).Error.ShouldBe(StateFileError.Torn);
        byte[] newer = [.. good];
        newer[8]++;
        BinaryPrimitives.WriteUInt32LittleEndian(newer.AsSpan(40), Crc32C.Of(newer.AsSpan(0, 40)));
        await File.WriteAllBytesAsync(GuardPath, newer);
        (await Should.ThrowAsync<StateFileException>(OpenAsync)).Error.ShouldBe(StateFileError.UnknownVersion);
        foreach (byte[] unfinished in new[] { Array.Empty<byte>(), new byte[1024] })
        {
            await File.WriteAllBytesAsync(GuardPath, unfinished);
            (await OldCopyAsync()).ShouldBeNull();
        }
    }

    [Fact]
    public async Task A_record_that_is_damaged_newer_or_of_another_kind_is_refused()
    {
        await MakeAsync(_ => ValueTask.CompletedTask);

        // The rest of the slot is unused.
        byte[] good = (await File.ReadAllBytesAsync(RecordPath)).AsSpan().TrimEnd((byte)0).ToArray();
        for (int at = 0; at < good.Length; at += 23)
        {
            byte[] bad = [.. good];
            bad[at] ^= 0x10;
            await File.WriteAllBytesAsync(RecordPath, bad);
            await Should.ThrowAsync<StateFileException>(() => OldCopyAsync(), $"byte {at}");
            await File.WriteAllBytesAsync(RecordPath, good[..at]);
            await Should.ThrowAsync<StateFileException>(() => OldCopyAsync(), $"{at} bytes");
        }

        File.Delete(RecordPath);
        new AtomicFile(RecordPath, "lineage").Write("{\"version\":3}"u8);
        (await Should.ThrowAsync<StateFileException>(() => OldCopyAsync())).Message.ShouldContain("version 3");
        File.Delete(RecordPath);
        new AtomicFile(RecordPath, "replica").Write("{\"version\":1}"u8);
        (await Should.ThrowAsync<StateFileException>(() => OldCopyAsync())).Error.ShouldBe(StateFileError.WrongKind);
    }

    private Task<LineageStore> OpenAsync() => LineageStore.OpenAsync(directory.Path, DiskBytes);

    /// <summary>Opens a store with a record, runs the action and closes the store.</summary>
    private async Task MakeAsync(Func<LineageStore, ValueTask> work)
    {
        await using LineageStore store = await OpenAsync();
        LineageRecord record = await store.ReadAsync();
        await store.ReadActivityAsync();
        await store.WriteAsync(record.Writes > 0 ? record : record with { Writes = 1 });
        await work(store);
    }

    private async Task<string?> OldCopyAsync(long knownWrites = 0)
    {
        await using LineageStore store = await OpenAsync();
        return await store.FindOldCopyAsync(knownWrites);
    }

    private async Task ExpectRefusedAsync(byte[] map, StateFileError why)
    {
        await File.WriteAllBytesAsync(MapPath, map);
        StateFileException refusal = await Should.ThrowAsync<StateFileException>(OpenAsync);
        refusal.Error.ShouldBe(why);
        refusal.Message.ShouldContain(MapPath);
        (await File.ReadAllBytesAsync(MapPath)).ShouldBe(map, "it is not overwritten");
    }

    private async Task ExpectDifferentAsync(byte[] map, int sector)
    {
        await File.WriteAllBytesAsync(MapPath, map);
        await using LineageStore store = await OpenAsync();
        byte[] found = new byte[MapBytes];
        await store.ReadMapAsync(0, found);
        store.DamagedSectors.ShouldBe(1);
        for (int at = 0; at < MapBytes; at++)
        {
            found[at].ShouldBe(at / Unit == sector ? byte.MaxValue : (byte)0);
        }
    }
}
