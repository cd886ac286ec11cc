using System.Diagnostics;
using Colo.Cluster.Lab;

namespace Colo.Cluster.Scenarios;

/// <summary>PostgreSQL runs on a claim, and a client checks its commits. Each scenario ends by deleting the claim.</summary>
public sealed class ClaimTests(KubeCluster cluster) : Scenario(cluster)
{
    [Fact]
    public Task Claim_whose_node_is_killed() => WithDatabaseAsync((_, client, node) => LoseAsync(node, client));

    [Fact]
    public async Task Claim_whose_node_is_killed_together_with_the_leaders() => await WithDatabaseAsync(
        async (claim, client, node) =>
        {
            (await claim.FieldAsync("status.currentPrimary")).ShouldBe(node.Name);
            await Cluster.KillWithLeadersAsync(node);
            await client.WaitForCommitsAsync(except: node);
        },
        on: await Cluster.LeaderAsync());

    [Fact]
    public Task Claim_whose_primary_is_killed_while_its_copy_moves() => WithDatabaseAsync(async (claim, client, node) =>
    {
        const string Since = "status.conditions[?(@.type==\"Protected\")].lastTransitionTime";
        await claim.WaitProtectedAsync();
        (await claim.FieldAsync("status.currentPrimary")).ShouldBe(node.Name);
        (string first, string since) = (await claim.FieldAsync("status.currentSecondary"), await claim.FieldAsync(Since));
        try
        {
            await Cluster.Kubectl.OutputAsync("label", "node", first, "colo.dev/excluded=true");
            await Poll.UntilAsync("the copy has moved", async () => await claim.FieldAsync("status.replicas[*].node") is var nodes
                && nodes.Contains(first, StringComparison.Ordinal) ? nodes : null);
            (await claim.FieldAsync(Since)).ShouldBe(since);
            client.Errors.ShouldBe(0);

            await LimitResyncAsync(claim, bytesPerSecond: 1 << 20);
            await Cluster.Kubectl.OutputAsync("label", "node", first, "colo.dev/excluded-");
            await Cluster.Kubectl.OutputAsync("label", "node", await claim.FieldAsync("status.currentSecondary"), "colo.dev/excluded=true");
            await Poll.UntilAsync("it moves back", async () => await claim.FieldAsync("status.resync") is "" ? "no progress" : null);
            await client.WaitForCommitsAsync();
            (await claim.FieldAsync("status.nextSecondary")).ShouldBe(first);
            await LoseAsync(node, client);
            await LimitResyncAsync(claim, bytesPerSecond: 0);
        }
        finally
        {
            await Cluster.Kubectl.OutputAsync("label", "nodes", "--all", "colo.dev/excluded-");
        }
    });

    [Fact]
    public Task Claim_whose_node_loses_its_network() => WithDatabaseAsync(async (_, client, node) =>
    {
        await node.CutAsync();
        await client.WaitForCommitsAsync(except: node);
        await node.HealAsync();
    });

    [Fact]
    public Task Claim_whose_two_nodes_restart_at_once() => WithDatabaseAsync(async (claim, client, node) =>
    {
        Node[] both = [node, Cluster.NodeOf(await claim.FieldAsync("status.currentSecondary"))];
        await Task.WhenAll(both.Select(one => one.KillAsync()));
        await Task.WhenAll(both.Select(one => one.BootAsync()));
        await client.WaitForCommitsAsync(within: 2 * Poll.StepTimeout);
    });

    [Fact]
    public Task Claim_whose_node_is_emptied_by_a_drain() => WithDatabaseAsync(async (_, client, node) =>
    {
        try
        {
            await Cluster.Kubectl.OutputAsync("drain", node.Name, "--ignore-daemonsets", "--delete-emptydir-data", "--timeout=80s");
            await client.WaitForCommitsAsync(except: node);
        }
        finally
        {
            await Cluster.Kubectl.OutputAsync("uncordon", node.Name);
        }
    });

    [Fact]
    public Task Claim_whose_agent_and_keeper_are_killed_in_turn() => WithDatabaseAsync(async (_, client, node) =>
    {
        foreach (string program in new[] { "colo-agent.dll", "colo-keeper.dll" })
        {
            await node.SignalAsync("KILL", program);
            await client.WaitForCommitsAsync();
        }

        client.Errors.ShouldBe(0);
    });

    /// <summary>The last agent takes its device from a keeper that got it only from the agent before.</summary>
    [Fact]
    public Task Claim_whose_processes_are_all_killed_one_by_one() => WithDatabaseAsync(async (claim, client, node) =>
    {
        Node secondary = Cluster.NodeOf(await claim.FieldAsync("status.currentSecondary"));
        (Node, string)[] victims = [(secondary, "colo-agent.dll"), (node, "colo-keeper.dll"), (node, "colo-agent.dll")];
        foreach ((Node host, string program) in victims)
        {
            string[] former = await host.PidsAsync(program);
            await host.SignalAsync("KILL", program);
            await Poll.UntilAsync($"{program} is back", async () => (await host.PidsAsync(program)).Except(former).Any() ? null : "not yet");
            await Cluster.HealthyAsync();
            await claim.WaitProtectedAsync();
            await client.WaitForCommitsAsync();
            Measurements.Add($"longest pause up to {program} on {host.Name}", client.LongestPause);
        }

        client.Errors.ShouldBe(0);
    });

    [Fact]
    public async Task Claim_whose_local_disk_hangs()
    {
        IReadOnlyDictionary<Node, PoolDisk> disks = await PoolDisksAsync();
        await WithDatabaseAsync((claim, client, node) => disks[node].WhileFrozenAsync(async () =>
        {
            await claim.WaitPrimaryLeavesAsync(node);
            await client.WaitForCommitsAsync();
            client.Errors.ShouldBe(0);
        }));
    }

    [Fact]
    public async Task Claim_whose_agent_restarts_on_a_dead_disk()
    {
        IReadOnlyDictionary<Node, PoolDisk> disks = await PoolDisksAsync();
        await WithDatabaseAsync((claim, client, node) => disks[node].WhileDeadAsync(async () =>
        {
            await claim.WaitPrimaryLeavesAsync(node);
            await client.WaitForCommitsAsync();
            await disks[node].RestartAgentAsync();
            await client.WaitForCommitsAsync();
            client.Errors.ShouldBe(0);
        }));
    }

    /// <summary>Uses XFS, because ext4 grows only with CAP_SYS_RESOURCE, which a test machine may lack.</summary>
    [Fact]
    public async Task Claim_that_grows_while_it_writes()
    {
        await Cluster.Kubectl.ApplyAsync(
            """
            apiVersion: storage.k8s.io/v1
            kind: StorageClass
            metadata: {name: colo-xfs}
            provisioner: csi.colo.dev
            volumeBindingMode: WaitForFirstConsumer
            allowVolumeExpansion: true
            parameters: {csi.storage.k8s.io/fstype: xfs}
            """);
        await WithDatabaseAsync(
            async (claim, client, node) =>
            {
                await claim.GrowAsync("512Mi");
                await client.WaitForCommitsAsync();
                client.Errors.ShouldBe(0);

                // More than the former 301Mi.
                string mount = $"/var/lib/kubelet/pods/*/volumes/kubernetes.io~csi/{await claim.FieldAsync("metadata.name")}/mount";
                await ClusterSettings.ScriptAsync("node.sh", "sh", node.Name, "sh", "-c", $"cd {mount} && fallocate --length 320m large");
            },
            "colo-xfs");
    }

    [Fact]
    public Task Claim_whose_agents_are_upgraded() => WithDatabaseAsync(async (_, client, _) =>
    {
        await Cluster.UpgradeAsync();
        await client.WaitForCommitsAsync();
        client.Errors.ShouldBe(0);
    });

    /// <summary>With FROM, the agents have two versions meanwhile, and the move waits for the last of its agents.</summary>
    [Fact]
    public Task Claim_whose_copies_move_in_the_middle_of_an_upgrade() => WithDatabaseAsync(async (claim, client, _) =>
    {
        string values = $"agent.updateStrategy.type=OnDelete,image.tag={await Cluster.OtherTagAsync()}";
        await KubeCluster.RunAsync("helm", "upgrade", ClusterSettings.Release, ClusterSettings.Chart, "--reuse-values", "--set", values);
        await KubeCluster.RunAsync("kubectl", "rollout", "status", "deployment", "--timeout=200s");
        try
        {
            string emptied = await claim.FieldAsync("status.currentSecondary");
            await Cluster.Kubectl.OutputAsync("label", "node", emptied, "colo.dev/excluded=true");
            foreach (Node upgraded in Cluster.Nodes)
            {
                string onNode = $"--field-selector=spec.nodeName={upgraded.Name}";
                await KubeCluster.RunAsync("kubectl", "delete", "pod", "-l", "app.kubernetes.io/component=agent", onNode);
                await Cluster.HealthyAsync();
                await claim.WaitProtectedAsync();
                await client.WaitForCommitsAsync();
            }

            await KubeCluster.ColoctlAsync("evacuate", emptied, "--timeout=80s");
            await KubeCluster.ColoctlAsync("evacuate", emptied, "--undo");
        }
        finally
        {
            await Cluster.SetValueAsync("agent.updateStrategy.type=RollingUpdate");
        }

        client.Errors.ShouldBe(0);
    });

    [Fact]
    public Task Claim_whose_node_is_lost_while_it_mounts() => WithDatabaseAsync(async (claim, client, node) =>
    {
        await claim.ScaleAsync(0);
        await Poll.UntilAsync("it is unstaged", async () => await claim.FieldAsync("status.consumers") is [_, _, _, ..] all ? all : null);
        string[] others = [.. Cluster.Nodes.Where(other => other != node).Select(other => other.Name)];
        await Cluster.Kubectl.OutputAsync(["cordon", .. others]);
        try
        {
            await node.HangInAsync("mount", () => claim.ScaleAsync(1));
        }
        finally
        {
            await Cluster.Kubectl.OutputAsync(["uncordon", .. others]);
        }

        await LoseAsync(node, client);
    });

    [Fact]
    public Task Claim_whose_node_is_lost_while_it_unmounts() => WithDatabaseAsync(async (claim, client, node) =>
    {
        await node.HangInAsync("umount", () => Cluster.Kubectl.OutputAsync("delete", "pod", claim.Pod, "--wait=false"));
        await LoseAsync(node, client);
    });

    [Fact]
    public Task Claim_whose_node_is_lost_during_an_upgrade() => WithDatabaseAsync(async (_, client, node) =>
    {
        string agent = (await node.PidsAsync("colo-agent.dll")).Single();
        Task upgrade = Cluster.UpgradeAsync();
        await Poll.UntilAsync(
            "the agent has stopped", () => Task.FromResult(Directory.Exists($"/proc/{agent}") ? "runs" : null), 2 * Poll.StepTimeout);
        await LoseAsync(node, client);
        await upgrade;
    });

    [Fact]
    public Task Claim_whose_kubelet_hangs() => WithDatabaseAsync(async (claim, client, node) =>
    {
        await node.SignalAsync("STOP", "/colo/programs/kubelet");
        try
        {
            await Cluster.Kubectl.OutputAsync("wait", $"node/{node.Name}", "--for=condition=Ready=Unknown", "--timeout=80s");
            await Cluster.Kubectl.OutputAsync("delete", "pod", claim.Pod, "--force");
            await client.WaitForCommitsAsync(except: node);
        }
        finally
        {
            await node.SignalAsync("CONT", "/colo/programs/kubelet");
        }
    });

    [Fact]
    public Task Claim_without_an_api_server() => WithDatabaseAsync(async (_, client, _) =>
    {
        await Cluster.StopApiServerAsync();
        try
        {
            await client.WaitForCommitsAsync();
        }
        finally
        {
            await Cluster.StartApiServerAsync();
        }

        await Cluster.HealthyAsync();
        client.Errors.ShouldBe(0);
    });

    private async Task LimitResyncAsync(Claim claim, long bytesPerSecond) => await Cluster.Kubectl.OutputAsync(
        "patch", "rvol", "-n", await claim.FieldAsync("metadata.namespace"), await claim.FieldAsync("metadata.name"), "--type=merge",
        "-p", $"spec: {{resync: {{maxBytesPerSecond: {bytesPerSecond}}}}}");

    private static async Task LoseAsync(Node node, DatabaseClient client)
    {
        await node.KillAsync();
        await client.WaitForCommitsAsync(except: node);
        await node.BootAsync();
    }

    /// <param name="fault">Gets the node that runs the database.</param>
    private async Task WithDatabaseAsync(Func<Claim, DatabaseClient, Node, Task> fault, string storageClass = "colo", Node? on = null)
    {
        long start = Stopwatch.GetTimestamp();
        await using DatabaseClient client = new(Cluster.Nodes);
        Claim claim = await ClaimAsync(DatabaseClient.Server, storageClass: storageClass, node: on);
        await client.WaitForCommitsAsync();
        Measurements.Add("apply to commits", Stopwatch.GetElapsedTime(start));

        await fault(claim, client, await claim.NodeAsync());

        await Cluster.HealthyAsync();
        await claim.WaitProtectedAsync();
        await client.WaitForCommitsAsync();
        await client.VerifyAsync(await claim.NodeAsync());
        Measurements.Add("longest pause", client.LongestPause);
    }
}
