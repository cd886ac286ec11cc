using System.Globalization;
using System.Security.Cryptography;
using System.Text;
using Colo.Linux;

namespace Colo.VmKeeper;

/// <summary>The user as which the QEMU of one VM runs. Its files stay those of root, and name the user in their ACLs.</summary>
internal static class QemuUser
{
    /// <summary>systemd leaves the IDs from 0x70000000 to 0x7ffdffff unused. The agent's image tools have the first half.</summary>
    private const uint FirstId = 0x7800_0000;
    private const uint Ids = 0x7ffe_0000 - FirstId;

    /// <summary>A rootless container usually has 65,536 IDs. Its accounts are among the first half, and `nobody` is at the end.</summary>
    private const uint FewestMappedIds = 1024;

    private const string IdMap = "/proc/self/uid_map";

    /// <summary>Null if this process is not root, and so cannot change the user.</summary>
    public static uint? Of(string vmUid) => Environment.IsPrivilegedProcess
        ? Of(vmUid, Paths.Exists(IdMap) ? File.ReadAllLines(IdMap) : [$"0 0 {uint.MaxValue}"])
        : null;

    /// <returns>Null in the user namespace of an ordinary user, who is root there and has no other ID.</returns>
    public static uint? Of(string vmUid, IEnumerable<string> idMap)
    {
        (uint first, uint count) = idMap
            .Select(line => Array.ConvertAll(
                line.Split(' ', StringSplitOptions.RemoveEmptyEntries), word => uint.Parse(word, CultureInfo.InvariantCulture)))
            .Select(columns => (First: columns[0], Count: columns[2])).MaxBy(range => range.Count);
        uint hash = BitConverter.ToUInt32(SHA256.HashData(Encoding.UTF8.GetBytes(vmUid)));
        return first <= FirstId && (long)first + count >= FirstId + Ids ? FirstId + (hash % Ids)
            : count >= FewestMappedIds ? first + (count / 2) + (hash % (count / 3))
            : null;
    }

    /// <summary>The sticky bit keeps QEMU from replacing a file that root opens later.</summary>
    /// <exception cref="IOException">The filesystem has no ACLs.</exception>
    public static void Admit(VmDirectory directory, uint user)
    {
        if (FileAccessList.UserOf(directory.Qemu) != user)
        {
            File.SetUnixFileMode(directory.Qemu, PrivateDirectory.OwnerOnly | UnixFileMode.StickyBit);
            FileAccessList.Grant(directory.Qemu, user);
        }
    }
}
