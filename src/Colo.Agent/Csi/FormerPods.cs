using Colo.Agent.Options;
using Colo.Linux;

namespace Colo.Agent.Csi;

/// <summary>
/// The pods that still run, although the kubelet has unpublished their volume. A restarted kubelet does that if it cannot read a pod's
/// claim. Each pair of a pod and a device is an empty file, so that the next agent knows it too.
/// </summary>
internal sealed class FormerPods(CsiOptions options)
{
    private const char Separator = '_';

    /// <summary>The kubelet's cgroups have up to four levels, below an optional root. Pods can create any number of deeper ones.</summary>
    private const int MaxCgroupDepth = 8;

    private readonly string directory = Path.Combine(options.RunDirectory, "former-pods");

    public void Add(string device, string target)
    {
        if (PodOf(target) is { } pod)
        {
            PrivateDirectory.Create(directory);
            File.WriteAllBytes(Path.Combine(directory, $"{pod}{Separator}{device}"), []);
        }
    }

    /// <summary>A filesystem is published in the pod's directory. The path of a raw device ends with the pod's UID.</summary>
    public string? PodOf(string target)
    {
        string[] parts = Path.GetRelativePath(options.KubeletDirectory, target).Split('/');
        return Guid.TryParse(parts is ["pods", var uid, ..] ? uid : parts[^1], out Guid pod) ? $"{pod}" : null;
    }

    /// <summary>Returns the pods' UIDs for each device, and forgets the pods that have ended.</summary>
    public ILookup<string, string> FindByDevice()
    {
        PrivateDirectory.Create(directory);
        List<(string Device, string Pod)> found = [];
        HashSet<string>? running = null;
        foreach (string file in Directory.GetFiles(directory))
        {
            running ??= FindRunningPods();
            if (Path.GetFileName(file).Split(Separator, 2) is [var pod, var device] && running.Contains(pod))
            {
                found.Add((device, pod));
            }
            else
            {
                File.Delete(file);
            }
        }

        return found.ToLookup(pair => pair.Device, pair => pair.Pod, StringComparer.Ordinal);
    }

    /// <summary>True only if the target's pod is known to have no process.</summary>
    public bool HasNoProcesses(string target) => PodOf(target) is { } pod && SeesAnyPod() && !FindRunningPods().Contains(pod);

    /// <summary>The agent runs in a pod itself. So false means that it cannot tell which pods run.</summary>
    public bool SeesAnyPod()
    {
        try
        {
            return FindRunningPods().Any(pod => Guid.TryParse(pod, out _));
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return false;
        }
    }

    private HashSet<string> FindRunningPods()
    {
        EnumerationOptions search = new()
        {
            RecurseSubdirectories = true, MaxRecursionDepth = MaxCgroupDepth, AttributesToSkip = FileAttributes.ReparsePoint,
        };

        // The cgroupfs driver uses "podUID". The systemd driver uses "kubepods-podUID.slice", with underscores in the UID.
        return Directory.EnumerateDirectories(options.CgroupDirectory, "*pod*", search).Where(HasProcesses)
            .Select(cgroup => Path.GetFileNameWithoutExtension(cgroup).Split("pod")[^1].Replace('_', '-'))
            .ToHashSet(StringComparer.Ordinal);
    }

    /// <summary>Unlike cgroup.procs, pids.current includes child cgroups and the processes of other PID namespaces.</summary>
    private static bool HasProcesses(string cgroup)
    {
        string count = Path.Combine(cgroup, "pids.current");
        try
        {
            return File.Exists(count) && File.ReadAllText(count).Trim() != "0";
        }
        catch (IOException) when (!File.Exists(count))
        {
            return false;
        }
    }
}
