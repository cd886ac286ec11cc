using System.Buffers.Binary;
using Colo.Blocks;

namespace Colo.Qcow2.Tests;

/// <summary>Damaged images are rejected when they are opened, before anything of a wrong size is allocated.</summary>
public class HostileImageTests
{
    private const int ClusterBits = 16;
    private const int Cluster = 1 << ClusterBits;

    // The layout of a checkpoint buffer. Its first L2 table and its data follow the L1 table.
    private const int Refcounts = Cluster;
    private const int L1 = 3 * Cluster;
    private const int L2 = 4 * Cluster;

    private delegate void Damage(byte[] image);

    public static TheoryData<string> Cases => [.. Table.Keys];

    private static Dictionary<string, (Qcow2Fault Fault, string Says, Damage Damage)> Table { get; } = new(StringComparer.Ordinal)
    {
        ["wrong magic"] = (Qcow2Fault.NotQcow2, "QFI", b => b[0] = 0),
        ["version 1"] = (Qcow2Fault.Unsupported, "version 1", b => U32(b, 4, 1)),
        ["version 4"] = (Qcow2Fault.Unsupported, "2 and 3", b => U32(b, 4, 4)),
        ["cluster bits 13 with extended L2 entries"] = (Qcow2Fault.InvalidField, "14 to 21", b => U32(b, 20, 13)),
        ["cluster bits 8"] = (Qcow2Fault.InvalidField, "9 to 21", b => { U64(b, 72, 0); U32(b, 20, 8); }),
        ["cluster bits 4 billion"] = (Qcow2Fault.InvalidField, "14 to 21", b => U32(b, 20, uint.MaxValue)),
        ["disk of 2^64 - 1 bytes"] = (Qcow2Fault.TooLarge, "2^63", b => U64(b, 24, ulong.MaxValue)),
        ["disk beyond the L1 table"] = (Qcow2Fault.InvalidField, "needs", b => U64(b, 24, 1UL << 50)),
        ["encryption"] = (Qcow2Fault.Unsupported, "encrypted", b => U32(b, 32, 1)),
        ["L1 above 32 MiB"] = (Qcow2Fault.TooLarge, "At most", b => U32(b, 36, uint.MaxValue)),
        ["L1 too small"] = (Qcow2Fault.InvalidField, "needs", b => U32(b, 36, 0)),
        ["L1 of 32 MiB past the file"] = (Qcow2Fault.OutOfFile, "L1 table", b => U32(b, 36, 1 << 22)),
        ["L1 past the file"] = (Qcow2Fault.OutOfFile, "L1 table", b => U64(b, 40, 1UL << 40)),
        ["L1 misaligned"] = (Qcow2Fault.Misaligned, "L1 table", b => U64(b, 40, L1 + 512)),
        ["L1 onto the header"] = (Qcow2Fault.Overlap, "shares", b => U64(b, 40, 0)),
        ["corrupt bit"] = (Qcow2Fault.MarkedCorrupt, "qemu-img check -r", b => U64(b, 72, 2)),
        ["external data bit"] = (Qcow2Fault.Unsupported, "another file", b => U64(b, 72, 4)),
        ["unknown feature"] = (Qcow2Fault.Unsupported, "0x20", b => U64(b, 72, 32)),
        ["unknown feature 63"] = (Qcow2Fault.Unsupported, "0x8000000000000000", b => U64(b, 72, 1UL << 63)),
        ["backing name above 1023"] = (Qcow2Fault.TooLarge, "1023", b => { U64(b, 8, 200); U32(b, 16, 1024); }),
        ["backing name past the cluster"] = (Qcow2Fault.OutOfFile, "first cluster", b => { U64(b, 8, Cluster - 4); U32(b, 16, 10); }),
        ["backing name at the top of 64 bits"] =
            (Qcow2Fault.OutOfFile, "first cluster", b => { U64(b, 8, ulong.MaxValue - 3); U32(b, 16, 10); }),
        ["L1 entry with reserved bits"] = (Qcow2Fault.InvalidField, "reserved bits", b => b[L1] |= 0x40),
        ["L2 table past the file"] = (Qcow2Fault.OutOfFile, "L2 table", b => U64(b, L1, 1UL << 40)),
        ["L2 table misaligned"] = (Qcow2Fault.Misaligned, "L2 table", b => U64(b, L1, L2 + 512)),
        ["L2 table onto the L1 table"] = (Qcow2Fault.Overlap, "shares", b => U64(b, L1, L1)),
        ["data past the file"] = (Qcow2Fault.OutOfFile, "data cluster", b => U64(b, L2, 1UL << 45)),
        ["data misaligned"] = (Qcow2Fault.Misaligned, "data cluster", b => U64(b, L2, (5 * Cluster) + 512)),
        ["data onto the L1 table"] = (Qcow2Fault.Overlap, "onto a table", b => U64(b, L2, L1)),
        ["data onto its own L2 table"] = (Qcow2Fault.Overlap, "onto a table", b => U64(b, L2, L2)),
        ["data without a cluster"] = (Qcow2Fault.InvalidField, "without a cluster", b => U64(b, L2, 0)),
        ["compressed cluster past the end"] = (Qcow2Fault.OutOfFile, "compressed", b => U64(b, L2, (1UL << 62) | (1UL << 40))),
        ["L2 entry with reserved bits"] = (Qcow2Fault.InvalidField, "reserved bits", b => b[L2] |= 0x10),
        ["grain with data and zero"] = (Qcow2Fault.InvalidField, "both allocated and zero", b => b[L2 + 11] |= 1),
        ["refcount block past the file"] = (Qcow2Fault.OutOfFile, "refcount block", b => U64(b, Refcounts + 8, 1UL << 40)),
        ["refcount block at the top of 64 bits"] = (Qcow2Fault.InvalidField, "reserved bits", b => U64(b, Refcounts + 8, ulong.MaxValue)),
        ["refcount block misaligned"] = (Qcow2Fault.Misaligned, "refcount block", b => U64(b, Refcounts + 8, (6 * Cluster) + 512)),
        ["refcount block onto the L1 table"] = (Qcow2Fault.Overlap, "shares", b => U64(b, Refcounts + 8, L1)),
        ["refcount block missing"] = (Qcow2Fault.InvalidField, "first refcount block", b => U64(b, Refcounts, 0)),
    };

    [Theory]
    [MemberData(nameof(Cases))]
    public async Task A_damaged_image_is_rejected_with_its_reason(string name)
    {
        (Qcow2Fault fault, string says, Damage damage) = Table[name];
        byte[] image = await SoundImageAsync();
        damage(image);

        // Only a writer reads the refcounts.
        MemoryImageFile file = new(image) { IsReadOnly = !name.StartsWith("refcount", StringComparison.Ordinal) };
        long before = GC.GetAllocatedBytesForCurrentThread();

        Qcow2Exception error = Should.Throw<Qcow2Exception>(() => Qcow2Image.Open(file));

        error.Fault.ShouldBe(fault, error.Message);
        error.Message.ShouldContain(says, Case.Sensitive);
        (GC.GetAllocatedBytesForCurrentThread() - before).ShouldBeLessThan(1 << 20);
    }

    [Theory]
    [InlineData("refcounts", 99, 5)]
    [InlineData("snapshots", 63, 1)]
    [InlineData("bitmaps", 95, 1)]
    [InlineData("incompatible features", 79, 17)]
    [InlineData("tables", 59, 2)]
    public async Task An_image_that_is_no_checkpoint_buffer_is_opened_for_reading_and_rejected_for_writing(
        string says, int field, byte value)
    {
        byte[] image = await SoundImageAsync();
        image[field] = value;

        await using Qcow2Image readOnly = Qcow2Image.Open(new MemoryImageFile(image) { IsReadOnly = true });
        Qcow2Exception error = Should.Throw<Qcow2Exception>(() => Qcow2Image.Open(new MemoryImageFile(image)));

        (await RandomHistoryTests.ReadAllAsync(readOnly))[0].ShouldBe((byte)7);
        error.Fault.ShouldBe(Qcow2Fault.NotWritable);
        error.Message.ShouldContain("can only be opened read-only");
        error.Message.ShouldContain(says);
    }

    [Fact]
    public async Task Random_bytes_in_an_image_end_in_a_rejection_or_a_status_and_never_in_another_exception()
    {
        byte[] sound = await SoundImageAsync();
        int opened = 0;
        for (int seed = 0; seed < 300; seed++)
        {
            Random random = new(seed);
            byte[] bytes = [.. sound];
            for (int i = random.Next(1, 20); i > 0; i--)
            {
                int[] places = [random.Next(256), Refcounts + random.Next(64), L1 + random.Next(64), L2 + random.Next(256)];
                bytes[places[random.Next(4)]] = (byte)random.Next(256);
            }

            try
            {
                await using Qcow2Image image =
                    Qcow2Image.Open(new MemoryImageFile(bytes[..random.Next(bytes.Length)]) { IsReadOnly = random.Next(2) == 0 });
                byte[] data = new byte[Math.Min(image.LengthBytes, 4096)];
                await image.ReadAsync(0, data);
                await image.WriteAsync(0, data);
                opened++;
            }
            catch (Qcow2Exception error)
            {
                error.Path.ShouldBe("memory");
            }
        }

        opened.ShouldBeGreaterThan(0);
    }

    private static async Task<byte[]> SoundImageAsync()
    {
        MemoryImageFile file = new() { Records = false };
        await using (Qcow2Image image = Qcow2Image.Create(file, 1 << 20, clusterBits: ClusterBits))
        {
            byte[] data = new byte[2 * Cluster];
            Array.Fill(data, (byte)7);
            (await image.WriteAsync(0, data)).ShouldBe(BlockStatus.Ok);
        }

        return file.Snapshot();
    }

    private static void U32(byte[] image, int at, uint value) => BinaryPrimitives.WriteUInt32BigEndian(image.AsSpan(at), value);

    private static void U64(byte[] image, int at, ulong value) => BinaryPrimitives.WriteUInt64BigEndian(image.AsSpan(at), value);
}
