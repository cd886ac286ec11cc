using System.Security.Cryptography;
using System.Text;
using Colo.Contracts;
using Colo.Linux;

namespace Colo.Cli.Installation.Local;

/// <summary>
/// The paths of a local installation. All are below its directory, except memory buffers (/dev/shm) and sockets whose path would be too
/// long. <see cref="RemoveAll"/> removes only these paths.
/// </summary>
public sealed class LocalLayout
{
    public const string ControlName = "control";

    /// <summary>A unix socket's path has at most 107 bytes. The agent adds up to 76 (UID and suffix), and "/node-a" adds 7.</summary>
    private const int LongestRunDirectory = 107 - 76 - 7;

    public LocalLayout(string directory)
    {
        Root = Path.TrimEndingDirectorySeparator(Path.GetFullPath(directory));
        string mark = Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes(Root)))[..8];
        string own = Path.Combine(Root, "run");
        Run = own.Length <= LongestRunDirectory ? own : ShortDirectory(mark);
        MemoryBuffers = Directory.Exists("/dev/shm") ? $"/dev/shm/colo-{mark}" : Path.Combine(Root, "memory");
    }

    public string Root { get; }

    public string Run { get; }

    public string MemoryBuffers { get; }

    public string State => Path.Combine(Root, "state.json");

    public string Snapshots => Path.Combine(Root, "snapshots.json");

    /// <summary>Has an empty file for each directory that has received a backup, named by the hash of its path.</summary>
    public string BackupDirectories => Path.Combine(Root, "backup-directories");

    public string Lock => Path.Combine(Root, "lock");

    public string Records => Path.Combine(Root, "record");

    public string ControlSocket => Path.Combine(Run, ControlName + ".sock");

    public string ControlPid => Path.Combine(Root, "control.pid");

    public string ControlLog => Path.Combine(Root, "control.log");

    public BackgroundProcess ControlLoop() => new(ControlPid, ControlLog);

    public VolumeRecordFile RecordOf(string uid) => new(Records, uid) { DamagedCountsAsLost = true };

    public static string DefaultDirectory()
    {
        string? state = Environment.GetEnvironmentVariable("XDG_STATE_HOME");
        return Path.Combine(
            string.IsNullOrEmpty(state)
                ? Path.Combine(Environment.GetFolderPath(Environment.SpecialFolder.UserProfile), ".local", "state")
                : state,
            "colo");
    }

    public string Node(string node) => Path.Combine(Root, node);

    public string Pool(string node, string pool) => Path.Combine(Node(node), "pools", pool);

    public string AgentPid(string node) => Path.Combine(Node(node), "agent.pid");

    public string AgentLog(string node) => Path.Combine(Node(node), "agent.log");

    /// <summary>The log of all keepers of the node.</summary>
    public string VmLog(string node) => Path.Combine(Node(node), "vms.log");

    public string VmInstances(string node, string vmUid) => Path.Combine(Node(node), "vms", vmUid);

    public string VmRecord(string vmUid) => Path.Combine(Records, vmUid + ".vm");

    public string Sockets(string node) => Path.Combine(Run, node);

    public string AgentSocket(string node) => Path.Combine(Sockets(node), "grpc.sock");

    /// <summary>A unix socket, because any local user could connect to a TCP port and read or write the disks.</summary>
    public string ReplicationSocket(string node) => Path.Combine(Sockets(node), "replication.sock");

    public string AgentMemoryBuffers(string node) => Path.Combine(MemoryBuffers, node);

    /// <summary>A link to the current primary's socket, so that a guest reconnects to the same path after a failover.</summary>
    public string GuestSocket(string volume) => Path.Combine(Run, volume + ".sock");

    /// <summary>
    /// Requires that no other user created one of the directories, or can write to it. Those in /tmp and /dev/shm are gone after a reboot,
    /// and another user could then create them, read the buffers, and answer in place of the control loop.
    /// </summary>
    public void RequireOwn()
    {
        foreach (string directory in new[] { Root, Run, MemoryBuffers })
        {
            if (PrivateDirectory.Require(directory).HasFlag(UnixFileMode.OtherWrite))
            {
                // A shared directory such as /tmp may contain another user's files.
                throw new UnsafeDirectoryException($"{directory} is shared by all users. Choose a directory of your own");
            }
        }
    }

    public void Create()
    {
        Directories.Create(Root);
        RequireOwn();
        foreach (string directory in new[] { Run, MemoryBuffers, Records })
        {
            PrivateDirectory.Create(directory);
        }
    }

    public void CreateNode(string node, IEnumerable<string> pools)
    {
        foreach (string directory in pools.Select(pool => Pool(node, pool)).Prepend(Node(node)))
        {
            PrivateDirectory.Create(directory);
        }
    }

    /// <summary>Returns the path of some disk or record, or null.</summary>
    public string? FindVolumeFile(IEnumerable<string> nodes) =>
        nodes.SelectMany(node => Files(Node(node), "disk.raw")).Concat(Files(Records, "*.json")).FirstOrDefault();

    public void RemoveAll(IEnumerable<string> nodes)
    {
        foreach (string directory in nodes.Select(Node).Append(Run).Append(Records).Append(MemoryBuffers).Append(BackupDirectories))
        {
            if (Directory.Exists(directory))
            {
                Directory.Delete(directory, recursive: true);
            }
        }

        File.Delete(ControlPid);
        File.Delete(ControlLog);
        File.Delete(Snapshots);
        File.Delete(State);
        File.Delete(Lock);
        if (Directory.Exists(Root) && !Directory.EnumerateFileSystemEntries(Root).Any())
        {
            Directory.Delete(Root);
        }
    }

    private static IEnumerable<string> Files(string directory, string pattern) => Directory.Exists(directory)
        ? Directory.EnumerateFiles(directory, pattern, new EnumerationOptions { RecurseSubdirectories = true })
        : [];

    private static string ShortDirectory(string mark)
    {
        string? runtime = Environment.GetEnvironmentVariable("XDG_RUNTIME_DIR");
        string preferred = Path.Combine(string.IsNullOrEmpty(runtime) ? "/tmp" : runtime, "colo-" + mark);
        return preferred.Length <= LongestRunDirectory ? preferred : "/tmp/colo-" + mark;
    }
}
