using System.Globalization;
using Colo.Linux;

namespace Colo.Contracts;

/// <summary>
/// The files of one instance of a VM. They lie beside the agent's socket directory: on the same mount, which hard links need, but out of
/// reach for the pods that mount the sockets.
/// </summary>
public sealed class VmDirectory(string socketDirectory, string vmUid, long token)
{
    /// <summary>
    /// The shell script that runs QEMU, in the container "qemu" or as a local process. Its argument is <see cref="Qemu"/>. It waits until
    /// the keeper has written the command line, and runs it once. QEMU may have left a link under the name of the exit code.
    /// </summary>
    /// <remarks>
    /// SIGTERM only creates <see cref="TerminationMark"/>. A shell runs a trap during <c>wait</c>, but not during another command.
    /// QEMU exits with 0 after any shutdown and after a signal, so the script keeps that code only for a shutdown after SIGTERM.
    /// </remarks>
    public const string QemuScript =
        """
        umask 077; cd "$1" || exit
        trap 'mkdir -p terminating' TERM
        (
          trap '' TERM
          until [ -e command ] || [ -e terminating ]; do sleep 0.05; done
          code=0
          [ -e terminating ] || { mv command started || exit; sh started 2>errors; code=$?; }
          [ $code != 0 ] || case $(tail -c 400 errors 2>/dev/null) in
            *'terminating on signal'*) code=143 ;;
            *) [ -e terminating ] || code=80 ;;
          esac
          rm -rf exit-code; echo $code >exit-code
        ) &
        until wait; do :; done
        """;

    /// <summary>The exit code of <see cref="QemuScript"/> if the guest has powered off by itself. It outlasts the keeper.</summary>
    public const int PowerOffExitCode = 80;

    /// <summary>The agent connects to it before it fails a request of the VM. The keeper closes the connection when that is safe.</summary>
    public const string DiskErrorSocketName = "errors.sock";

    public const string KeeperSocketName = "keeper.sock";
    public const string QemuName = "qemu";
    public const string MonitorSocketName = "monitor.sock";
    public const string VncSocketName = "vnc.sock";

    /// <summary>The path of a unix socket has at most 107 bytes, so the name has only the start of the UID.</summary>
    public string Root { get; } = Path.Combine(ParentOf(socketDirectory), NameOf(vmUid, token));

    public string KeeperSocket => Path.Combine(Root, KeeperSocketName);

    /// <summary>
    /// The keeper listens here while it waits for its agent to relay the memory, as the sender or the receiver. It writes one byte when
    /// it has accepted. The sender's agent consumes the sender's byte. The receiver's byte confirms the whole way to the sender.
    /// </summary>
    public string MemorySocket => Path.Combine(Root, "memory.sock");

    public string KeeperState => Path.Combine(Root, "state.json");

    /// <summary>The only directory that QEMU needs. It has the monitor, the console, and links to the sockets of the disks.</summary>
    public string Qemu => Path.Combine(Root, QemuName);

    /// <summary>Exists once the kubelet has begun to end the pod. It signals the keeper only after QEMU has ended.</summary>
    public string TerminationMark => Path.Combine(Qemu, "terminating");

    public string ConsoleSocket => Path.Combine(Qemu, "console.sock");

    public string ConsoleLog => Path.Combine(Qemu, "console.log");

    /// <summary>The directory of all instances of a node.</summary>
    public static string ParentOf(string socketDirectory) => Path.TrimEndingDirectorySeparator(socketDirectory) + "-vms";

    /// <summary>The agent links the socket of each disk into <see cref="Root"/> and <see cref="Qemu"/>.</summary>
    public static string DiskSocketName(int index) => $"disk{index}.sock";

    /// <summary>Lets QEMU open the file, if it has its own user. The keeper names that user in the ACL of QEMU's directory.</summary>
    /// <exception cref="IOException">The filesystem has no ACLs.</exception>
    public static void ShareWithQemu(string qemuDirectory, string path)
    {
        if (FileAccessList.UserOf(qemuDirectory) is { } user && Paths.Exists(path))
        {
            FileAccessList.Grant(path, user);
        }
    }

    public static string NameOf(string vmUid, long token) =>
        string.Create(CultureInfo.InvariantCulture, $"{vmUid[..Math.Min(8, vmUid.Length)]}-{token}");
}
