using System.Runtime.InteropServices;

namespace Colo.Linux.Native;

[StructLayout(LayoutKind.Sequential)]
internal unsafe struct IoVector
{
    public byte* Base;
    public nuint Length;
}

/// <summary>struct flock, 64-bit.</summary>
[StructLayout(LayoutKind.Explicit, Size = 32)]
internal struct FileLock
{
    [FieldOffset(0)]
    public short Type;

    [FieldOffset(2)]
    public short Whence;

    [FieldOffset(8)]
    public long Start;

    [FieldOffset(16)]
    public long Length;

    [FieldOffset(24)]
    public int Pid;
}

/// <summary>struct statx (linux/stat.h): the fields that are read here. They are the same on every architecture.</summary>
[StructLayout(LayoutKind.Explicit, Size = 256)]
internal struct StatxBuffer
{
    [FieldOffset(0)]
    public uint Mask;

    [FieldOffset(4)]
    public uint BlockSize;

    [FieldOffset(16)]
    public uint Links;

    [FieldOffset(20)]
    public uint Owner;

    [FieldOffset(24)]
    public uint Group;

    [FieldOffset(28)]
    public ushort Mode;

    [FieldOffset(32)]
    public ulong Inode;

    [FieldOffset(40)]
    public ulong Size;

    [FieldOffset(48)]
    public ulong Blocks512;

    [FieldOffset(80)]
    public long BirthSeconds;

    [FieldOffset(88)]
    public uint BirthNanoseconds;

    [FieldOffset(96)]
    public long TouchedSeconds;

    [FieldOffset(104)]
    public uint TouchedNanoseconds;

    [FieldOffset(112)]
    public long ChangedSeconds;

    [FieldOffset(120)]
    public uint ChangedNanoseconds;

    [FieldOffset(128)]
    public uint RdevMajor;

    [FieldOffset(132)]
    public uint RdevMinor;

    [FieldOffset(136)]
    public uint FileDeviceMajor;

    [FieldOffset(140)]
    public uint FileDeviceMinor;

    [FieldOffset(152)]
    public uint DirectMemoryAlignment;

    [FieldOffset(156)]
    public uint DirectOffsetAlignment;
}

/// <summary>struct fiemap with one struct fiemap_extent.</summary>
[StructLayout(LayoutKind.Explicit, Size = 88)]
internal struct Fiemap
{
    [FieldOffset(0)]
    public long Start;

    [FieldOffset(8)]
    public long Length;

    [FieldOffset(16)]
    public uint Flags;

    [FieldOffset(20)]
    public uint Found;

    [FieldOffset(24)]
    public uint Capacity;

    [FieldOffset(32)]
    public long ExtentStart;

    [FieldOffset(48)]
    public long ExtentLength;

    [FieldOffset(72)]
    public uint ExtentFlags;
}

/// <summary>struct statfs, 64-bit: only the file system's magic is read.</summary>
[StructLayout(LayoutKind.Explicit, Size = 256)]
internal struct StatfsBuffer
{
    [FieldOffset(0)]
    public long Type;
}

/// <summary>struct msghdr (glibc, 64-bit).</summary>
[StructLayout(LayoutKind.Sequential)]
internal unsafe struct MessageHeader
{
    public void* Name;
    public uint NameLength;
    public IoVector* Vectors;
    public nuint VectorCount;
    public void* Control;
    public nuint ControlLength;
    public int Flags;
}

/// <summary>struct cmsghdr (64-bit). Descriptors follow it.</summary>
[StructLayout(LayoutKind.Sequential)]
internal struct ControlHeader
{
    public nuint Length;
    public int Level;
    public int Type;
}

[StructLayout(LayoutKind.Sequential)]
internal struct FuseOutHeader
{
    public uint Length;
    public int Error;
    public ulong Unique;
}

/// <summary>struct loop_config with its loop_info64: the fields that are set here.</summary>
[StructLayout(LayoutKind.Explicit, Size = 304)]
internal struct LoopConfig
{
    [FieldOffset(0)]
    public uint File;

    [FieldOffset(4)]
    public uint BlockBytes;

    [FieldOffset(40)]
    public ulong SizeLimitBytes;

    [FieldOffset(60)]
    public uint Flags;
}
