using System.Runtime.InteropServices;
using Colo.Linux.Native;

namespace Colo.Linux;

/// <summary>The POSIX ACL of a file, see acl(5). Its owner can admit a user without any capability. No method follows a link.</summary>
public static class FileAccessList
{
    private const string Attribute = "system.posix_acl_access";
    private const uint Version = 2;
    private const uint NoId = uint.MaxValue;

    /// <summary>Nothing revokes a grant, so a new one replaces the oldest beyond this number.</summary>
    private const int MaxUsers = 8;

    private const int MaxAttributeBytes = 4096;

    private enum Tag : ushort
    {
        Owner = 0x01,
        User = 0x02,
        OwningGroup = 0x04,
        Group = 0x08,
        Mask = 0x10,
        Others = 0x20,
    }

    /// <summary>The user of the latest grant. Null if there is none, or the file is missing.</summary>
    public static uint? UserOf(string path) =>
        Read(path).LastOrDefault(entry => entry.Tag == Tag.User) is { Tag: Tag.User } user ? user.Id : null;

    /// <summary>Gives the user the rights of the file's owner. The rights of its group and of others stay. Can be repeated.</summary>
    /// <exception cref="IOException">The file is missing, or its filesystem has no ACLs.</exception>
    public static void Grant(string path, uint user)
    {
        Entry[] present = Read(path);
        if (present.Any(entry => entry.Tag == Tag.User && entry.Id == user))
        {
            return;
        }

        present = present.Length > 0 ? present : EntriesOf(ModeOf(path));
        Entry[] entries =
        [
            .. present.Where(entry => entry.Tag is not (Tag.User or Tag.Mask)),
            .. present.Where(entry => entry.Tag == Tag.User).TakeLast(MaxUsers - 1),
            new(Tag.User, present[0].Rights, user),
            new(Tag.Mask, present[0].Rights, NoId),
        ];
        Entry[] ordered = [.. entries.OrderBy(entry => entry.Tag)];
        byte[] value = [.. BitConverter.GetBytes(Version), .. MemoryMarshal.AsBytes<Entry>(ordered)];
        if (Libc.Lsetxattr(path, Attribute, value, value.Length, flags: 0) < 0)
        {
            throw Errno.LastError($"{path}: setting an ACL for user {user}");
        }
    }

    private static Entry[] Read(string path)
    {
        Span<byte> value = stackalloc byte[MaxAttributeBytes];
        int length = (int)Libc.Lgetxattr(path, Attribute, value, value.Length);
        return length > sizeof(uint) ? MemoryMarshal.Cast<byte, Entry>(value[sizeof(uint)..length]).ToArray() : [];
    }

    private static unsafe int ModeOf(string path)
    {
        StatxBuffer found;
        return Libc.Statx(Constants.AT_FDCWD, path, Constants.AT_SYMLINK_NOFOLLOW, Constants.STATX_BASIC_STATS, &found) == 0
            ? found.Mode
            : throw Errno.LastError(path);
    }

    private static Entry[] EntriesOf(int mode) =>
    [
        new(Tag.Owner, (ushort)((mode >> 6) & 7), NoId),
        new(Tag.OwningGroup, (ushort)((mode >> 3) & 7), NoId),
        new(Tag.Others, (ushort)(mode & 7), NoId),
    ];

    /// <summary>posix_acl_xattr_entry in linux/posix_acl_xattr.h.</summary>
    [StructLayout(LayoutKind.Sequential)]
    private readonly record struct Entry(Tag Tag, ushort Rights, uint Id);
}
