using Colo.Agent.Options;
using Colo.Linux;

namespace Colo.Agent.Pools;

/// <summary>
/// Rejects a pool whose disk is not mounted, or whose replicas a later mount hides. Follows every other change of the disk.
/// docs/tasks/replace-a-disk.md lists the cases.
/// </summary>
/// <param name="restart">Stops the agent. Its successor gets the node's current mounts, and lists the replicas again.</param>
internal sealed class PoolGuard(AgentOptions options, string directory, Action restart, ILogger log)
{
    /// <summary>The kernel's limit of symbolic links in one path.</summary>
    private const int MaxLinks = 40;

    private readonly Lock gate = new();
    private readonly PoolMemory memory = new(options.StateDirectory, directory, log);
    private readonly string consent = Path.Combine(directory, "accept-pool");

    /// <summary>The disk that this process has accepted last.</summary>
    private PoolDisk? inUse;
    private bool hasMatchedNode;
    private bool hasWarned;
    private string? restartReason;

    /// <summary>The pool held replicas when it could last be read, also by an earlier process. Never blocks.</summary>
    public bool HeldReplicas => memory.Last is { HasReplicas: true };

    /// <summary>Blocks while the disk hangs.</summary>
    /// <param name="change">Runs only on the right disk. The guard then notes whether the pool holds replicas.</param>
    /// <exception cref="IOException">The pool must not be used. The message says what to do.</exception>
    public void Require(Action? change)
    {
        lock (gate)
        {
            Check();
            if (change is not null)
            {
                change();
                Check();
            }
        }
    }

    private void Check()
    {
        if (restartReason is not null)
        {
            throw new IOException(restartReason);
        }

        (PoolDisk found, bool hasConsent) = Observe();
        PoolDisk former = memory.Last ?? found;
        if (!hasConsent && WhyRejected(former, found) is { } reason)
        {
            throw new IOException(reason);
        }

        // The probe creates the directory.
        if (found.Identity.Length == 0)
        {
            return;
        }

        if (found.Identity != former.Identity)
        {
            PrivateDirectory.Require(directory);
            log.PoolHasNewDisk(directory);
        }

        memory.Remember(found);
        if (hasConsent)
        {
            Directories.DeleteFile(consent);
        }

        if (inUse is not null && inUse.Identity != found.Identity && found.HasReplicas)
        {
            throw Restart($"the disk that is now mounted for {directory} holds copies");
        }

        inUse = found;
    }

    private string? WhyRejected(PoolDisk former, PoolDisk found) =>
        found.Identity == former.Identity ? null
        : found.Depth < former.Depth
            ? $"the disk of {directory} is not mounted. Mount it or a new one. To use the disk below instead, create the file {consent}"
        : found.Depth > former.Depth && former.HasReplicas
            ? $"a disk was mounted over the copies in {directory}. Unmount it, and run `kubectl colo evacuate {options.NodeName}` first. "
                + $"To abandon the hidden copies instead, create the file {consent}"
        : null;

    /// <summary>Repeats if a mount arrives meanwhile, so that all facts describe one disk.</summary>
    private (PoolDisk Disk, bool HasConsent) Observe()
    {
        while (true)
        {
            DiskPath? own = Locate();
            MountTable? node = ReadNodeMounts();
            if (own != Locate())
            {
                continue;
            }

            // This comes before any I/O, because the container may still have a dead disk that the node has unmounted.
            int? depth = own is null || node is null ? null : RequireSameOnNode(own, node);
            PoolDisk disk = Paths.Exists(directory) ? new(FileIdentity.Of(directory).Name, depth, HasReplicas()) : new("", depth, false);
            bool hasConsent = Paths.Exists(consent);
            if (own == Locate())
            {
                return (disk, hasConsent);
            }
        }
    }

    /// <summary>A container sees neither a mount above its hostPath, nor the unmount of the disk that contains its hostPath.</summary>
    /// <returns>The pool's depth on the node.</returns>
    private int? RequireSameOnNode(DiskPath own, MountTable node)
    {
        string? path = node.PathOf(own, directory);
        if (path is not null && node.Locate(path) == own)
        {
            hasMatchedNode = true;
            return node.DepthOf(path);
        }

        if (path is null && !hasMatchedNode)
        {
            WarnOnce($"{options.NodeMountsFile} does not list its filesystem");
            return null;
        }

        // If no process ever matched the node, a restart would not help either. And open replicas may be the last ones in sync.
        string reason = $"the node has changed the mounts of {directory}, and the agent still has the former disk";
        throw (hasMatchedNode || memory.Last?.Depth is not null) && inUse is not { HasReplicas: true }
            ? Restart(reason)
            : new IOException($"{reason}. Undo the change, or delete the agent's pod on {options.NodeName}");
    }

    private IOException Restart(string reason)
    {
        restartReason = $"{reason}. The agent restarts";
        log.RestartsForPool(reason);
        restart();
        return new(restartReason);
    }

    /// <summary>Counts directories, because a replica's directory exists before its files.</summary>
    private bool HasReplicas() => Directory.EnumerateDirectories(directory).Select(Path.GetFileName)
        .Any(name => name is not ("lost+found" or ['.', ..]));

    private DiskPath? Locate() => new MountTable(File.ReadAllText(AgentOptions.OwnMountsFile)).Locate(WithoutLinks(directory, MaxLinks));

    private MountTable? ReadNodeMounts()
    {
        try
        {
            return new(File.ReadAllText(options.NodeMountsFile));
        }
        catch (UnauthorizedAccessException e)
        {
            // SELinux may deny this to a container without privileges.
            WarnOnce(e.Message);
            return null;
        }
    }

    private void WarnOnce(string reason)
    {
        if (!hasWarned)
        {
            hasWarned = true;
            log.PoolMountsUnknown(directory, reason);
        }
    }

    private static string WithoutLinks(string path, int linksLeft)
    {
        string resolved = "/";
        foreach (string name in path.Split('/', StringSplitOptions.RemoveEmptyEntries))
        {
            string next = Path.GetFullPath(name, resolved);
            resolved = new FileInfo(next).LinkTarget is not { } target ? next
                : linksLeft > 0 ? WithoutLinks(Path.Combine(resolved, target), linksLeft - 1)
                : throw new IOException($"{next}: too many levels of symbolic links");
        }

        return resolved;
    }
}
