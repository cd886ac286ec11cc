using System.Globalization;
using Colo.Testing;

namespace Colo.Cluster.Lab;

/// <summary>One machine of the cluster. Each fault has taken effect when its call returns.</summary>
internal sealed record Node(string Name)
{
    private string PidFile => Path.Combine(ClusterSettings.State, "pids", Name);

    /// <summary>Must match tests/cluster/lib.sh.</summary>
    public string Address => "10.88.0.1" + Name["node".Length..];

    /// <summary>An emulated machine can also end by itself.</summary>
    public bool IsRunning => File.Exists(PidFile) && Directory.Exists(PathOf("/"));

    /// <summary>Cuts the power. Nothing is flushed, and no connection is closed.</summary>
    public Task KillAsync() => ClusterSettings.ScriptAsync("node.sh", "kill", Name);

    /// <summary>Restarts the kubelet with a graceful shutdown, for this boot only.</summary>
    public async Task EnableGracefulShutdownAsync()
    {
        await ShellAsync("bash /colo/cluster/graceful.sh enable");
        await SignalAsync("TERM", "/colo/programs/kubelet");
        await Poll.UntilAsync(
            $"the kubelet of {Name} delays a shutdown",
            async () => await ShellAsync("bash /colo/cluster/graceful.sh is-ready || echo no lock") is [_, ..] fault ? fault : null);
    }

    /// <summary>Lets the kubelet stop its pods, and then cuts the power.</summary>
    public async Task ShutDownAsync()
    {
        await ShellAsync("bash /colo/cluster/graceful.sh shutdown");
        await KillAsync();
    }

    public Task BootAsync() => ClusterSettings.ScriptAsync("node.sh", "boot", Name);

    public Task<string> ShellAsync(string script) => ClusterSettings.ScriptAsync("node.sh", "sh", Name, "sh", "-c", script);

    /// <summary>Disconnects the network. The processes keep running.</summary>
    public Task CutAsync() => ClusterSettings.ScriptAsync("node.sh", "cut", Name);

    /// <summary>Disconnects the cluster's network, but not that of the VMs.</summary>
    public Task CutFromClusterAsync() => ClusterSettings.ScriptAsync("node.sh", "cut-cluster", Name);

    /// <summary>Disconnects the direct link of node1 and node2.</summary>
    public Task CutLinkAsync() => ClusterSettings.ScriptAsync("node.sh", "cut-link", Name);

    public Task HealAsync() => ClusterSettings.ScriptAsync("node.sh", "heal", Name);

    /// <summary>Does nothing unless the cluster is stacked.</summary>
    public Task WaitForApiServerAsync() => IfStackedAsync("await-api");

    /// <summary>Does nothing unless the cluster is stacked.</summary>
    public Task LeadEtcdAsync() => IfStackedAsync("lead-etcd");

    /// <summary>Drops all packets between the two nodes, in both directions.</summary>
    public Task CutFromAsync(Node other) => FilterAsync("-A", other);

    public Task HealFromAsync(Node other) => FilterAsync("-D", other);

    public Task CutFromApiServerAsync() => FilterApiServerAsync("-I");

    public Task HealFromApiServerAsync() => FilterApiServerAsync("-D");

    /// <summary>Signals the node's processes whose command line contains the word. Fails if there are none.</summary>
    public async Task SignalAsync(string signal, string word)
    {
        string[] pids = await PidsAsync(word);
        pids.ShouldNotBeEmpty($"{Name} runs no {word}");
        (await Tool.RunAsync("/bin/kill", [$"-{signal}", .. pids])).EnsureSuccess();
    }

    /// <summary>Makes a program of the keeper hang from now on, runs the action, and returns when that program hangs.</summary>
    public async Task HangInAsync(string program, Func<Task> action)
    {
        const string Hang = "sleep 9999";
        await File.WriteAllTextAsync(PathOf("/dev/hang"), $"#!/bin/sh\nexec {Hang}\n");
        string tools = (await PidsAsync("tools.sock")).Single();
        string replace = $"chmod +x /dev/hang && mount --bind /dev/hang /usr/bin/{program}";
        (await Tool.RunAsync("nsenter", "--mount", "--pid", "--target", tools, "sh", "-c", replace)).EnsureSuccess();
        await action();
        await Poll.UntilAsync($"{program} hangs on {Name}", async () => await PidsAsync(Hang) is [] ? "it has not started" : null);
    }

    /// <summary>The PIDs on this machine of the node's processes whose command line contains the word.</summary>
    public async Task<string[]> PidsAsync(string word) =>
        (await ClusterSettings.ScriptAsync("node.sh", "pids", Name, word)).Split('\n', StringSplitOptions.RemoveEmptyEntries);

    /// <summary>Maps a path on the node to a path on this machine. It changes with each boot. Throws if the node is off.</summary>
    public string PathOf(string path)
    {
        // A boot creates the file before it writes the PID.
        return int.TryParse(File.ReadAllText(PidFile).Split(' ')[0], CultureInfo.InvariantCulture, out int pid)
            ? $"/proc/{pid}/root{path}"
            : throw new IOException($"{Name} is booting");
    }

    /// <summary>A file on the node's disk, whether it is on or not.</summary>
    public string OnDisk(string path) => Path.Combine(ClusterSettings.State, "nodes", Name, "disk") + path;

    private Task IfStackedAsync(string verb) =>
        ClusterSettings.IsStacked ? ClusterSettings.ScriptAsync("node.sh", verb, Name) : Task.CompletedTask;

    /// <summary>Drops the answers before they are routed, so that the node's pods get none either.</summary>
    private Task<string> FilterApiServerAsync(string verb) => ClusterSettings.ScriptAsync(
        "node.sh", "sh", Name, "iptables", "-w", "-t", "mangle", verb, "PREROUTING", "-p", "tcp", "--sport", "6443", "-j", "DROP");

    private async Task FilterAsync(string verb, Node other)
    {
        foreach (string[] direction in new[] { new[] { "INPUT", "-s" }, ["OUTPUT", "-d"] })
        {
            await ClusterSettings.ScriptAsync(
                "node.sh", "sh", Name, "iptables", "-w", verb, direction[0], direction[1], other.Address, "-j", "DROP");
        }
    }
}
