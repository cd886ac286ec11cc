using System.Text.Json.Nodes;
using Colo.Nbd.Client;
using Colo.Stacked.Cluster;
using Colo.Testing;

namespace Colo.Stacked.Runs;

/// <summary>A ReplicatedVolume, and the journal of its writes.</summary>
internal sealed class Volume(StackedCluster cluster, string name, string uid)
{
    public const string DefaultTimeout = "3s";

    /// <summary>So many that a writer rarely overwrites a lost write before the next check.</summary>
    private const int Slots = 4096;

    private static readonly TimeSpan ReadTimeout = TimeSpan.FromSeconds(60);

    /// <summary>About 50 writes a second resolve a pause well enough, and leave the cores to the cluster.</summary>
    public static GuestWriterOptions Load { get; } = new() { ThinkTime = TimeSpan.FromMilliseconds(20), WaitTimeout = Eventually.Bound };

    public string Name => name;

    public WriteJournal Journal { get; } = new(Slots);

    /// <summary>Returns when the volume is Protected.</summary>
    public static async Task<Volume> CreateAsync(
        StackedCluster cluster, string name, Node primary, Node secondary, string heartbeatTimeout = DefaultTimeout, string size = "16Mi")
    {
        await cluster.Api.CreateAsync(StackedCluster.Volumes, $$"""
            {"apiVersion": "colo.dev/v1alpha1", "kind": "ReplicatedVolume", "metadata": {"name": "{{name}}"},
             "spec": {"size": "{{size}}", "failover": {"heartbeatTimeout": "{{heartbeatTimeout}}"},
                      "placement": {"primaryNode": "{{primary}}", "secondaryNode": "{{secondary}}"} } }
            """);
        Volume volume = new(cluster, name, (string)(await cluster.Api.GetAsync($"{StackedCluster.Volumes}/{name}"))["metadata"]!["uid"]!);
        await volume.WaitForProtectedAsync();
        return volume;
    }

    /// <summary>An endpoint that follows the primary. The node must have a copy.</summary>
    public NbdEndpoint EndpointOn(Node node) => NbdEndpoint.Unix(node.Kubelet.GuestSocket(uid), uid);

    /// <summary>An endpoint that serves only while the node acts as the primary.</summary>
    public NbdEndpoint LocalEndpointOn(Node node) => NbdEndpoint.Unix(node.Kubelet.GuestSocket(uid), uid + "/local");

    public async Task<VolumeStatus> ReadAsync()
    {
        JsonNode? status = (await cluster.Api.GetAsync($"{StackedCluster.Volumes}/{name}"))["status"];
        return new(
            (long?)status?["term"] ?? 0, NodeOf("currentPrimary"), NodeOf("currentSecondary"),
            (string?)status?["secondaryState"], (string?)status?["phase"])
        {
            Revision = (long?)status?["recordRevision"] ?? 0,
        };

        Node? NodeOf(string field) => cluster.Nodes.SingleOrDefault(node => node.Name == (string?)status?[field]);
    }

    public Task<VolumeStatus> WaitForProtectedAsync() => WaitForAsync(status => status.IsProtected, "Protected");

    /// <summary>Waits until the status shows the death, if the node had a copy.</summary>
    public Task WaitForStatusWithoutAsync(Node dead) => WaitForAsync(
        status => status.Primary != dead && (status.Secondary != dead || status.Phase == "Degraded"), $"served without {dead}");

    /// <summary>Reads the whole disk, and fails the run if it lacks an acknowledged write. No writer may be running.</summary>
    /// <returns>The number of wrong slots.</returns>
    public async Task<int> VerifyAsync()
    {
        NbdClientOptions options = new() { Endpoint = EndpointOn((await ReadAsync()).Primary!), RequestTimeout = ReadTimeout };
        await using NbdClientDevice disk = await NbdClient.ConnectAsync(options);
        JournalFindings findings = await Journal.VerifyAsync(disk);

        // The read has completed on the connection's own thread, which disposing waits for.
        await Task.Yield();
        if (findings.Errors.Count > 0)
        {
            cluster.Log.Fail($"{name} has {findings.Errors.Count} wrong slots, such as {findings.Errors[0]}");
        }

        return findings.Errors.Count;
    }

    /// <summary>Fails the run unless the volume failed over once if its primary was on the dead node, or else never.</summary>
    /// <returns>The number of failovers since <paramref name="before"/>.</returns>
    public async Task<long> CheckFailoversAsync(VolumeStatus before, Node? dead)
    {
        VolumeStatus now = await ReadAsync();
        (long term, Node? primary) = before.Primary == dead ? (before.Term + 1, before.Secondary) : (before.Term, before.Primary);
        if (now.Term != term || now.Primary != primary)
        {
            cluster.Log.Fail($"{name} should have the primary {primary} in term {term}, but went from {before} to {now}");
        }

        return now.Term - before.Term;
    }

    private async Task<VolumeStatus> WaitForAsync(Func<VolumeStatus, bool> condition, string what)
    {
        VolumeStatus? status = null;
        await Eventually.TrueAsync(async () => condition(status = await ReadAsync()), $"{name} is {what}");
        return status!;
    }
}

internal sealed record VolumeStatus(long Term, Node? Primary, Node? Secondary, string? SecondaryState, string? Phase)
{
    /// <summary>Each failover and each loss of the secondary changes the record.</summary>
    public long Revision { get; init; }

    public bool IsProtected => Phase == "Protected" && SecondaryState == "InSync";

    public override string ToString() => $"({Phase}, term {Term}, primary {Primary}, secondary {Secondary} {SecondaryState})";
}
