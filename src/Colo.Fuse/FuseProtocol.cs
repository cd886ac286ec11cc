using System.Runtime.InteropServices;

namespace Colo.Fuse;

internal static class FuseProtocol
{
    public const uint Major = 7;

    /// <summary>The version that added FOPEN_PARALLEL_DIRECT_WRITES. Older kernels ignore that flag.</summary>
    public const uint Minor = 36;

    public const ulong RootNode = 1;

    /// <summary>Node IDs are constant, so that they stay valid in the next process.</summary>
    public const ulong FileNode = 2;

    /// <summary>Size of fuse_in_header plus fuse_write_in.</summary>
    public const int WriteHeaderBytes = 80;

    public const uint FALLOC_FL_KEEP_SIZE = 1;
    public const uint FALLOC_FL_PUNCH_HOLE = 2;
    public const uint FALLOC_FL_ZERO_RANGE = 0x10;
}

internal enum Opcode : uint
{
    Lookup = 1,
    Forget = 2,
    GetAttr = 3,
    Open = 14,
    Read = 15,
    Write = 16,
    StatFs = 17,
    Release = 18,
    FSync = 20,
    Init = 26,
    Interrupt = 36,
    BatchForget = 42,
    FAllocate = 43,
}

[Flags]
internal enum InitFlags : uint
{
    /// <summary>Allows concurrent direct I/O from one caller.</summary>
    AsyncDio = 1 << 15,
}

[Flags]
internal enum OpenFlags : uint
{
    DirectIo = 1 << 0,

    /// <summary>Closing the file sends no request. So a process that closes it never waits for this server.</summary>
    NoFlush = 1 << 5,
    ParallelDirectWrites = 1 << 6,
}

[StructLayout(LayoutKind.Sequential)]
internal struct InHeader
{
    public uint Length;
    public Opcode Opcode;
    public ulong Unique;
    public ulong Node;
    public uint Uid;
    public uint Gid;
    public uint Pid;
    public uint Extension;
}

[StructLayout(LayoutKind.Sequential)]
internal struct InitIn
{
    public uint Major;
    public uint Minor;
    public uint MaxReadahead;
    public InitFlags Flags;
}

[StructLayout(LayoutKind.Sequential, Size = 64)]
internal struct InitOut
{
    public uint Major;
    public uint Minor;
    public uint MaxReadahead;
    public InitFlags Flags;
    public ushort MaxBackground;
    public ushort CongestionThreshold;
    public uint MaxWrite;
    public uint TimeGranularity;
}

/// <summary>fuse_read_in and fuse_write_in.</summary>
[StructLayout(LayoutKind.Sequential, Size = 40)]
internal struct TransferIn
{
    public ulong Handle;
    public long OffsetBytes;
    public int LengthBytes;
}

[StructLayout(LayoutKind.Sequential)]
internal struct WriteOut
{
    public int LengthBytes;
    public uint Padding;
}

[StructLayout(LayoutKind.Sequential)]
internal struct FAllocateIn
{
    public ulong Handle;
    public long OffsetBytes;
    public long LengthBytes;
    public uint Mode;
    public uint Padding;
}

[StructLayout(LayoutKind.Sequential)]
internal struct OpenOut
{
    public ulong Handle;
    public OpenFlags Flags;
    public uint Padding;
}

[StructLayout(LayoutKind.Sequential, Size = 88)]
internal struct Attributes
{
    public ulong Inode;
    public long LengthBytes;
    public long Blocks512;
    public ulong AccessTime;
    public ulong ModificationTime;
    public ulong ChangeTime;
    public uint AccessNanoseconds;
    public uint ModificationNanoseconds;
    public uint ChangeNanoseconds;
    public uint Mode;
    public uint Links;
    public uint Uid;
    public uint Gid;
    public uint Device;
    public uint BlockBytes;
}

[StructLayout(LayoutKind.Sequential)]
internal struct AttrOut
{
    public ulong ValidSeconds;
    public ulong ValidNanoseconds;
    public Attributes Attributes;
}

[StructLayout(LayoutKind.Sequential)]
internal struct EntryOut
{
    public ulong Node;
    public ulong Generation;
    public ulong EntryValidSeconds;
    public ulong AttributesValidSeconds;
    public ulong ValidNanoseconds;
    public Attributes Attributes;
}

[StructLayout(LayoutKind.Explicit, Size = 80)]
internal struct StatFsOut
{
    [FieldOffset(40)]
    public uint BlockBytes;

    [FieldOffset(44)]
    public uint NameBytes;

    [FieldOffset(48)]
    public uint FragmentBytes;
}
