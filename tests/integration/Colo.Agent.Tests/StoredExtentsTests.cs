using System.Buffers.Binary;
using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Agent.Volumes;
using Colo.Linux;
using Colo.Replication;
using Colo.Testing;

namespace Colo.Agent.Tests;

/// <summary>A small set is stored as a list of up to 1,024 extents of 4 MiB, and a large one as a bitmap.</summary>
public sealed class StoredExtentsTests : IDisposable
{
    /// <summary>Its extents have 8 MiB.</summary>
    private const long DiskBytes = 100L << 30;

    private static readonly int[] SlotOffsets = [4096, 12288];
    private static readonly int[] Many = [.. Enumerable.Range(0, 3000).Select(i => 4 * i)];

    private readonly TempDirectory directory = new(onTmpfs: true);

    private string MapPath => directory.File("lineage.map");

    public void Dispose() => directory.Dispose();

    [Fact]
    public async Task The_extents_that_a_crashed_release_has_left_stay_in_doubt_and_no_others()
    {
        await StoreAsync([]);
        await using (FileStream map = File.OpenWrite(MapPath))
        {
            map.Position = SlotOffsets[1];
            await map.WriteAsync(SlotOfRelease(sequence: 3, [2, 3, 25599]));
        }

        File.Delete(directory.File("lineage.state"));
        new AtomicFile(directory.File("lineage.state"), "lineage").Write(
            """{"version":1,"history":[],"suspects":[21],"atRisk":[40],"life":"a","peerNode":"b","peerLife":"c","writes":5}"""u8);

        await using LineageStore store = await LineageStore.OpenAsync(directory.Path, DiskBytes);
        (await ReplicaLineage.OpenAsync(store, DiskBytes, "a")).Report().Dirty.ShouldNotBeNull().SetRanges()
            .ShouldBe([new(8 << 20, 8 << 20), new(80 << 20, 8 << 20), new(160 << 20, 8 << 20), new(DiskBytes - (8 << 20), 8 << 20)]);
    }

    [Fact]
    public async Task A_small_set_after_a_bitmap_is_a_list_again()
    {
        await StoreAsync(Many);

        await StoreAsync([7]);

        (await File.ReadAllBytesAsync(MapPath)).AsSpan(SlotOffsets[1]).StartsWith(SlotOfRelease(sequence: 3, [14, 15])).ShouldBeTrue();
        StoredRecord()["atRisk"]!.ToJsonString().ShouldBe("[14,15]");
    }

    [Theory]
    [InlineData(3)]
    [InlineData(3000)]
    public async Task A_growth_to_larger_extents_keeps_every_extent_in_doubt(int count)
    {
        await StoreAsync(Many[..count]);

        await LineageStore.GrowAsync(directory.Path, 2 * DiskBytes, mapOptions: null);

        await using LineageStore store = await LineageStore.OpenAsync(directory.Path, 2 * DiskBytes);
        int[] expected = [.. Many[..count].Select(extent => extent / 2)];
        (await store.ReadActivityAsync()).ShouldBe(expected);
        (await store.ReadAsync()).Suspects.ShouldBe(expected);
        (await store.ReadAsync()).AtRisk.ShouldBe(expected);
    }

    [Fact]
    public void A_report_has_all_recent_extents_and_the_list_that_the_previous_release_requires()
    {
        byte[] json = LineageJson.Write(new LineageReport(new() { AtRisk = Many }, Dirty: null) { RecentExtents = Many }, DiskBytes);

        LineageJson.ReadReport(json, DiskBytes).RecentExtents.ShouldBe(Many);
        JsonNode.Parse(json)!["recentExtents"].ShouldNotBeNull();
        Should.Throw<JsonException>(() => LineageJson.ReadReport(json, 80L << 30)).Message.ShouldContain("do not fit");
    }

    private static byte[] SlotOfRelease(long sequence, int[] extents)
    {
        byte[] slot =
        [
            .. "CCOLOCTV"u8, .. BitConverter.GetBytes(sequence), .. BitConverter.GetBytes((long)extents.Length),
            .. extents.SelectMany(BitConverter.GetBytes),
        ];
        BinaryPrimitives.WriteUInt32LittleEndian(slot.AsSpan(20), Crc32C.Of(slot.AsSpan(..20), slot.AsSpan(24..)));
        return slot;
    }

    private JsonNode StoredRecord() =>
        JsonNode.Parse(new AtomicFile(directory.File("lineage.state"), "lineage", slotBytes: 32 << 10).Read()!.Bytes.Span)!;

    private async Task StoreAsync(int[] extents)
    {
        await using LineageStore store = await LineageStore.OpenAsync(directory.Path, DiskBytes);
        await store.ReadActivityAsync();
        await store.WriteAsync(await store.ReadAsync() with { Writes = 1, Suspects = extents, AtRisk = extents });
        await store.WriteActivityAsync(extents);
    }
}
