using System.Diagnostics;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Stacked;

/// <summary>
/// Runs this program again in its own network, mount and PID namespaces. The cluster cannot reach the machine's network, and the kernel
/// removes all its processes, links and files when this process ends in any way.
/// </summary>
internal static class Sandbox
{
    /// <summary>A private tmpfs. It also holds the names of the nodes' network namespaces.</summary>
    public const string Directory = "/run";

    private const string Variable = "COLO_STACKED_SANDBOX";

    public static bool IsInside => Environment.ProcessId == 1 && Environment.GetEnvironmentVariable(Variable) is not null;

    /// <summary>Call this on the main thread, because the parent-death signal follows the thread that starts the child.</summary>
    public static int Run(IEnumerable<string> arguments)
    {
        // The first call on a machine downloads Kubernetes, which needs the network.
        if (!Environment.IsPrivilegedProcess || !KubePrograms.AreAvailableAsync().GetAwaiter().GetResult())
        {
            Console.Error.WriteLine("colo-stacked needs root, and the programs of eng/kube.sh");
            return 2;
        }

        ProcessStartInfo start = new(
            "setpriv",
            [
                "--pdeathsig", "KILL", "unshare", "--net", "--pid", "--mount-proc", "--kill-child",
                "dotnet", typeof(Sandbox).Assembly.Location, .. arguments,
            ]);
        start.Environment[Variable] = "1";
        start.Environment["PATH"] += ":/usr/sbin:/sbin";
        foreach (string proxy in start.Environment.Keys.Where(key => key.EndsWith("_proxy", StringComparison.OrdinalIgnoreCase)).ToList())
        {
            start.Environment.Remove(proxy);
        }

        using Process inside = Process.Start(start)!;
        inside.WaitForExit();
        return inside.ExitCode;
    }

    public static async Task PrepareAsync() =>
        (await Tool.BashAsync($"mount -t tmpfs colo-stacked {Directory}; ip link set lo up")).EnsureSuccess();
}
