using System.Globalization;
using Colo.Linux;

namespace Colo.Agent.Volumes;

/// <summary>Builds the commands that take rights away from a program. Each runs the rest of its arguments.</summary>
internal sealed record Confinement(ulong Capabilities, bool HasAllUserIds)
{
    private const ulong CapKillSetGidSetUid = 0b111 << 5;
    private const ulong CapSysAdmin = 1 << 21;
    private const int Nobody = 65534;

    /// <summary>systemd leaves the IDs from here to 0x7ffdffff unused.</summary>
    private const uint FirstUserId = 0x7000_0000;
    private const uint UserIds = 1 << 27;

    /// <summary>
    /// The new root has only the system's programs and libraries, and its own processes. A bind leaves out what is mounted below it.
    /// The shell stays as process 1, which the program cannot influence. Its end kills every process that the program has started.
    /// </summary>
    private const string EnterEmptyRoot = """
        set -e
        mount -n -t tmpfs -o mode=755,size=64k,nr_inodes=64 root /tmp
        cd /tmp
        links=
        for path in /usr /bin /sbin /lib /lib64; do
          if [ -L $path ]; then links="$links $path"; elif [ -d $path ]; then mount -n -o bind,ro,X-mount.mkdir $path .$path; fi
        done
        [ -z "$links" ] || cp -P $links .
        mount -n -t proc -o nosuid,nodev,noexec,hidepid=2,X-mount.mkdir proc proc
        unshare --root=. "$@"
        exit
        """;

    private static uint runs;

    public static Confinement OfThisProcess { get; } = new(
        ulong.Parse(
            File.ReadLines("/proc/self/status").First(line => line.StartsWith("CapEff:", StringComparison.Ordinal)).Split(':')[1],
            NumberStyles.HexNumber,
            CultureInfo.InvariantCulture),
        HasAllIds("/proc/self/uid_map") && HasAllIds("/proc/self/gid_map"));

    /// <summary>The administrator has given up the empty root.</summary>
    public bool SharesRoot { get; init; }

    private bool CanUnshare => (Capabilities & CapSysAdmin) != 0;

    private bool CanChangeUser => (Capabilities & CapKillSetGidSetUid) == CapKillSetGidSetUid;

    /// <summary>The program sees the agent's files. Only their modes protect them.</summary>
    public string[] InSharedRoot() => [.. CanUnshare ? ["unshare", "--net", "--ipc"] : (string[])[], .. WithoutPrivileges()];

    /// <summary>
    /// The program sees none of the agent's files. Null if that would cost the program its own user.
    /// The kernel or a security module can still reject the command.
    /// </summary>
    public string[]? InEmptyRoot()
    {
        // A slave copy of the agent's mounts does not keep a disk busy that the node unmounts.
        string[] namespaces =
            ["--mount", "--propagation=slave", "--net", "--ipc", "--pid", "--kill-child", "sh", "-c", EnterEmptyRoot, "sh"];
        return (CanUnshare, CanChangeUser) switch
        {
            (true, true) => ["unshare", .. namespaces, .. WithoutPrivileges()],
            (_, false) => ["unshare", "--map-root-user", .. namespaces, .. WithoutPrivileges(), "--bounding-set=-all"],
            _ => null,
        };
    }

    /// <summary>Programs of one user could open each other's files through /proc. So each run gets a new user if it can.</summary>
    private string[] WithoutPrivileges()
    {
        string id = (HasAllUserIds ? FirstUserId + (Interlocked.Increment(ref runs) % UserIds) : Nobody)
            .ToString(CultureInfo.InvariantCulture);
        string[] user = CanChangeUser ? ["--reuid=" + id, "--regid=" + id, "--clear-groups"] : [];
        return ["setpriv", "--no-new-privs", "--inh-caps=-all", .. user];
    }

    /// <summary>A kernel without user namespaces has no such file.</summary>
    private static bool HasAllIds(string map) =>
        !Paths.Exists(map) || File.ReadAllText(map).Contains("4294967295", StringComparison.Ordinal);
}
