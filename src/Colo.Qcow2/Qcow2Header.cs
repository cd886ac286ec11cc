using System.Buffers.Binary;
using System.Text;
using Colo.Blocks;

namespace Colo.Qcow2;

/// <summary>The fields that this project uses (QEMU's docs/interop/qcow2, "Header"), each within QEMU's limits.</summary>
internal sealed record Qcow2Header(Geometry Geometry, int Version, long DiskBytes, int L1Entries, long L1Offset, string? BackingFile)
{
    public const int MaximumClusterBits = 21;
    public const int MinimumClusterBitsExtendedL2 = 14;

    /// <summary>The L1 table is kept in memory: 32 MiB.</summary>
    public const int MaximumL1Entries = 32 * 1024 * 1024 / sizeof(ulong);

    private const uint Magic = 0x514649fb;
    private const int MinimumClusterBits = 9;
    private const int MaximumBackingNameBytes = 1023;
    private const int HeaderBytes = 112;
    private const int RefcountOrder16Bits = 4;
    private const uint BackingFormatExtension = 0xe2792aca;

    // Incompatible features. A reader must know all of them.
    private const ulong Dirty = 1;
    private const ulong Corrupt = 2;
    private const ulong ExternalDataFile = 4;
    private const ulong CompressionType = 8;
    private const ulong ExtendedL2 = 16;

    public string? WhyReadOnly { get; private init; }

    public bool UsesDeflate { get; private init; } = true;

    public static Qcow2Header Read(IImageFile file)
    {
        byte[] bytes = new byte[HeaderBytes];
        BlockStatus status = file.Read(0, bytes);
        Require(status == BlockStatus.Ok, Qcow2Fault.Io, 0, $"the header cannot be read: {status}");
        Require(U32(0) == Magic, Qcow2Fault.NotQcow2, 0, "not a qcow2 image: it does not begin with 'QFI' 0xfb");
        uint version = U32(4);
        Require(version is 2 or 3, Qcow2Fault.Unsupported, 4, $"version {version}. Versions 2 and 3 are supported");
        uint encryption = U32(32);
        Require(encryption == 0, Qcow2Fault.Unsupported, 32,
            $"the image is encrypted (method {encryption}). Encrypted images are not supported");

        ulong features = version == 2 ? 0 : U64(72);
        Require((features & Corrupt) == 0, Qcow2Fault.MarkedCorrupt, 72,
            "the image is marked corrupt. Repair it with `qemu-img check -r all` first");
        Require((features & ExternalDataFile) == 0, Qcow2Fault.Unsupported, 72,
            "the image keeps its data in another file. This is not supported");
        ulong unknown = features & ~(Dirty | CompressionType | ExtendedL2);
        Require(unknown == 0, Qcow2Fault.Unsupported, 72, $"unknown incompatible features 0x{unknown:x}");

        bool extended = (features & ExtendedL2) != 0;
        uint clusterBits = U32(20);
        int minimumBits = extended ? MinimumClusterBitsExtendedL2 : MinimumClusterBits;
        Require(clusterBits >= minimumBits && clusterBits <= MaximumClusterBits, Qcow2Fault.InvalidField, 20,
            $"cluster_bits is {clusterBits}. Only {minimumBits} to {MaximumClusterBits} are allowed");
        Geometry geometry = new((int)clusterBits, extended);

        ulong diskBytes = U64(24);
        Require(diskBytes <= long.MaxValue - (1 << MaximumClusterBits), Qcow2Fault.TooLarge, 24,
            $"the disk has {diskBytes} bytes. Less than 2^63 are allowed");
        uint l1Entries = U32(36);
        long needed = geometry.L1EntriesFor((long)diskBytes);
        Require(l1Entries <= MaximumL1Entries, Qcow2Fault.TooLarge, 36,
            $"the L1 table has {l1Entries} entries. At most {MaximumL1Entries} are allowed");
        Require(l1Entries >= needed, Qcow2Fault.InvalidField, 36,
            $"the L1 table has {l1Entries} entries. A disk of {diskBytes} bytes needs {needed}");

        return new(geometry, (int)version, (long)diskBytes, (int)l1Entries, (long)(U64(40) & long.MaxValue), BackingName())
        {
            UsesDeflate = (features & CompressionType) == 0,
            WhyReadOnly =
                version == 2 ? "it has version 2"
                : features != ExtendedL2 ? $"it has the incompatible features 0x{features:x} instead of extended L2 entries alone"
                : U32(96) != RefcountOrder16Bits ? "its refcounts are not 16 bits wide"
                : U32(60) != 0 ? "it has internal snapshots"
                : U64(88) != 0 ? "it has persistent bitmaps or other autoclear features"
                : U64(40) != (ulong)L1OffsetOf(geometry) || U64(48) != (ulong)geometry.ClusterBytes || U32(56) != 1
                    ? "its tables are at other offsets"
                : null,
        };

        uint U32(int at) => BinaryPrimitives.ReadUInt32BigEndian(bytes.AsSpan(at));

        ulong U64(int at) => BinaryPrimitives.ReadUInt64BigEndian(bytes.AsSpan(at));

        void Require(bool holds, Qcow2Fault fault, int at, string message)
        {
            if (!holds)
            {
                throw new Qcow2Exception(fault, file.Path, at, message);
            }
        }

        string? BackingName()
        {
            ulong offset = U64(8);
            uint length = U32(16);
            if (offset == 0 || length == 0)
            {
                return null;
            }

            Require(length <= MaximumBackingNameBytes, Qcow2Fault.TooLarge, 16,
                $"the backing file name has {length} bytes. At most {MaximumBackingNameBytes} are allowed");
            Require(offset <= (ulong)geometry.ClusterBytes - length, Qcow2Fault.OutOfFile, 8,
                $"the backing file name is at {offset}. It must be in the first cluster");
            byte[] name = new byte[length];
            BlockStatus read = file.Read((long)offset, name);
            Require(read == BlockStatus.Ok, Qcow2Fault.Io, (int)offset, $"the backing file name cannot be read: {read}");
            return Encoding.UTF8.GetString(name);
        }
    }

    /// <summary>The header, the refcount table and the first refcount block take a cluster each. The L1 table follows.</summary>
    public static long L1OffsetOf(Geometry geometry) => 3L << geometry.ClusterBits;

    /// <summary>Changes the size of the disk and of the L1 table with one write.</summary>
    public BlockStatus WriteSize(IImageFile file)
    {
        Span<byte> fields = stackalloc byte[16];
        fields.Clear();
        BinaryPrimitives.WriteInt64BigEndian(fields, DiskBytes);
        BinaryPrimitives.WriteInt32BigEndian(fields[12..], L1Entries);
        return file.Write(24, fields);
    }

    public byte[] ToBytes(string? backingFormat)
    {
        byte[] name = Encoding.UTF8.GetBytes(BackingFile ?? "");
        byte[] format = Encoding.UTF8.GetBytes(backingFormat ?? "");
        if (name.Length > MaximumBackingNameBytes)
        {
            throw new ArgumentException($"the backing file name has {name.Length} bytes. At most {MaximumBackingNameBytes} are allowed");
        }

        int nameOffset = HeaderBytes + 8 + ((format.Length + 7) & ~7) + 8;
        byte[] bytes = new byte[nameOffset + name.Length];
        U32(0, Magic);
        U32(4, 3);
        U64(8, name.Length == 0 ? 0 : nameOffset);
        U32(16, (uint)name.Length);
        U32(20, (uint)Geometry.ClusterBits);
        U64(24, DiskBytes);
        U32(36, (uint)L1Entries);
        U64(40, L1Offset);
        U64(48, Geometry.ClusterBytes);
        U32(56, 1);
        U64(72, (long)ExtendedL2);
        U32(96, RefcountOrder16Bits);
        U32(100, HeaderBytes);
        if (format.Length > 0)
        {
            U32(HeaderBytes, BackingFormatExtension);
            U32(HeaderBytes + 4, (uint)format.Length);
            format.CopyTo(bytes, HeaderBytes + 8);
        }

        name.CopyTo(bytes, nameOffset);
        return bytes;

        void U32(int at, uint value) => BinaryPrimitives.WriteUInt32BigEndian(bytes.AsSpan(at), value);

        void U64(int at, long value) => BinaryPrimitives.WriteInt64BigEndian(bytes.AsSpan(at), value);
    }
}
