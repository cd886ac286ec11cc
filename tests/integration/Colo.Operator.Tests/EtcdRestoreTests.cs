using System.Globalization;
using System.Text.Json.Nodes;
using System.Text.RegularExpressions;
using Colo.Contracts;
using Colo.Operator.Cluster;
using Colo.Operator.Tests.Kit;
using Colo.Testing;
using Colo.Testing.Kube;
using Colo.Testing.Local;
using Microsoft.Extensions.DependencyInjection;

namespace Colo.Operator.Tests;

/// <summary>A volume's record and the agents' Leases return to an older state, while the node with the newer copy is down.</summary>
public sealed class EtcdRestoreTests(KubeApiServerFixture kube) : ClusterTest(kube)
{
    private MortalOperator running = null!;

    protected override IReadOnlyList<string> Letters => [];

    private string Leases => $"/apis/coordination.k8s.io/v1/namespaces/{Cluster.Namespace}/leases";

    private string Status => $"/apis/colo.dev/v1alpha1/namespaces/{Cluster.Namespace}/replicatedvolumes/v/status";

    [Fact, Trait("Run", "rare")]
    public async Task An_old_secondary_is_promoted_only_by_force_if_another_node_has_noticed_the_restore()
    {
        (AgentUnderTest primary, AgentUnderTest secondary) = (await Cluster.AddNodeAsync("a"), await Cluster.AddNodeAsync("b"));
        JsonNode backup = await WrittenVolumeAsync();
        await secondary.KillAsync();
        await GuestAsync("write -f -P 8 0 1M");
        await primary.KillAsync();
        await HostNodesAsync("x");

        await RestoreAsync(backup);
        await DoubtsAreAsync("x", RestoreDoubts.All);
        secondary.Launch();
        running = await HostOperatorAsync();
        await DoubtsAreAsync("x", null);

        // The hold outlasts the operator that has seen the report.
        await running.DisposeAsync();
        await PatchAsync(Status, """{"status": {"message": ""}}""");
        running = await HostOperatorAsync();
        string message = await MessageAsync($"Waiting for {primary.Node}, which may hold the newest copy. `kubectl colo");
        (await PairAsync()).Primary.ShouldBe(primary.Node);

        string[] advised = Regex.Match(message, "`kubectl colo (.+)`").Groups[1].Value.Split(' ');
        (await Tool.RunAsync(Built.Program("Colo.Cli", "coloctl"), [.. advised, "--kubeconfig", Cluster.Server.AdminKubeconfig]))
            .EnsureSuccess();
        await Cluster.StatusIsAsync("v", "currentPrimary", secondary.Node);
        await GuestAsync("read -P 7 0 1M");
        await DoubtsAreAsync("b", null);
    }

    [Theory, Trait("Run", "rare")]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_former_primary_does_not_serve_alone_while_its_successor_is_away(bool isRestarted)
    {
        AgentUnderTest former = await Cluster.AddNodeAsync("a", "--state-directory", Cluster.File("state"));
        AgentUnderTest successor = await Cluster.AddNodeAsync("b");
        JsonNode backup = await WrittenVolumeAsync();
        await (isRestarted ? former.KillAsync() : former.SignalAsync("STOP"));
        await Cluster.EventAsync("v", "FailedOver");
        await GuestAsync("write -f -P 8 0 1M");
        await successor.KillAsync();

        await RestoreAsync(backup);
        await (isRestarted ? former.StartAsync() : former.SignalAsync("CONT"));
        await DoubtsAreAsync("a", RestoreDoubts.All);
        await using RunningTool guest = RunningTool.Start(
            "qemu-io", ["-f", "raw", "-c", "write -f -P 9 0 1M", former.GuestUri((string)backup["metadata"]!["uid"]!)]);
        await (isRestarted ? Task.CompletedTask : former.LoggedAsync("etcd was restored, and the other copy may be newer"));
        running = await HostOperatorAsync();
        await MessageAsync($"Waiting for {successor.Node}");

        successor.Launch();
        string message = await MessageAsync("you trust this report");
        (await Cluster.StatusAsync("v", "secondaryState")).ShouldBe("InSync");
        await Cluster.Admin.OutputAsync(Regex.Match(message, "`kubectl (.+)`").Groups[1].Value.Split(' '));
        await Cluster.StatusIsAsync("v", "currentPrimary", successor.Node);
        await Cluster.PhaseAsync("v", "Protected");
        await GuestAsync("read -P 8 0 1M");
        guest.Output.ShouldNotContain("wrote");
        await DoubtsAreAsync("a", null);
    }

    [Fact, Trait("Run", "rare")]
    public async Task An_operator_that_has_run_through_the_restore_keeps_the_former_primary_from_serving()
    {
        AgentUnderTest former = await Cluster.AddNodeAsync("a");
        AgentUnderTest successor = await Cluster.AddNodeAsync("b");
        JsonNode backup = await WrittenVolumeAsync();
        ClusterWatch watch = running.Services.GetRequiredService<ClusterWatch>();
        ReplicatedVolume Cached() => watch.Volumes.Single(volume => volume.Key.Namespace == Cluster.Namespace).Value;
        await Eventually.TrueAsync(() => Cached().Status is { SecondaryState: SecondaryState.InSync }, "the operator sees the record");
        ReplicatedVolume restored = Cached();
        await former.SignalAsync("STOP");
        await Cluster.EventAsync("v", "FailedOver");
        await GuestAsync("write -f -P 8 0 1M");
        await successor.KillAsync();

        // The operator soon rebuilds the record from its memory. The hold must last until then.
        await Eventually.TrueAsync(
            async () =>
            {
                await PatchAsync(LeaseOf("a"), $$"""{"metadata": {"annotations": {"{{RestoreDoubts.Annotation}}": "*"} } }""");
                return watch.Restores.UnconfirmedNodesOf(restored).Contains(successor.Node);
            },
            "the earlier record is in doubt");
        await RestoreAsync(backup, stopsOperator: false);
        await former.SignalAsync("CONT");

        await former.LoggedAsync("closed (another node is primary)");
        (await PairAsync()).Primary.ShouldBe(successor.Node);
    }

    [Fact, Trait("Run", "rare")]
    public async Task An_agent_that_keeps_reporting_a_restore_does_not_stop_the_failover_of_another_node()
    {
        AgentUnderTest primary = await Cluster.AddNodeAsync("a");
        await HostNodesAsync("b");
        await WrittenVolumeAsync();
        await HostNodesAsync("x");
        await DoubtsAreAsync("x", null);

        await primary.KillAsync();

        await Eventually.TrueAsync(
            async () =>
            {
                await PatchAsync(LeaseOf("x"), $$"""{"metadata": {"annotations": {"{{RestoreDoubts.Annotation}}": "*"} } }""");
                return (await Cluster.EventsAsync("v")).Contains("FailedOver");
            },
            "the volume fails over");
        await GuestAsync("write -f -P 8 0 1M");
    }

    private async Task<JsonNode> WrittenVolumeAsync()
    {
        running = await HostOperatorAsync();
        await ProtectedVolumeAsync(WithPrimaryOn("a"));
        await GuestAsync("write -f -P 7 0 1M");
        return await Cluster.VolumeAsync("v");
    }

    /// <summary>The backup counts as an hour old, so that the test need not wait until the agents have stored a later renewal.</summary>
    private async Task RestoreAsync(JsonNode backup, bool stopsOperator = true)
    {
        await (stopsOperator ? running.DisposeAsync() : default);
        backup["metadata"] = (await Cluster.VolumeAsync("v"))["metadata"]!.DeepClone();
        (await Cluster.Server.SendAsync(HttpMethod.Put, Status, backup)).IsSuccess.ShouldBeTrue();
        string renewed = DateTimeOffset.UtcNow.AddHours(-1).ToString("yyyy-MM-ddTHH:mm:ss.ffffffZ", CultureInfo.InvariantCulture);
        foreach (string node in Cluster.Agents.Keys)
        {
            string lease = $"{Leases}/{AgentLease.NamePrefix}{node}";
            await Eventually.TrueAsync(async () => (await Cluster.Server.SendAsync(HttpMethod.Get, lease)).IsSuccess, $"{lease} exists");
            await PatchAsync(lease, $$"""{"spec": {"renewTime": "{{renewed}}"} }""");
        }
    }

    private string LeaseOf(string letter) => $"{Leases}/{AgentLease.NamePrefix}{Cluster.Node(letter)}";

    private Task DoubtsAreAsync(string letter, string? expected) => Eventually.TrueAsync(
        async () => await Cluster.Server.SendAsync(HttpMethod.Get, LeaseOf(letter)) is { IsSuccess: true } lease
            && (string?)lease.Body["metadata"]!["annotations"]![RestoreDoubts.Annotation] == expected,
        $"the Lease of {letter} lists '{expected}'");

    private async Task PatchAsync(string path, string json) =>
        (await Cluster.Server.SendAsync(HttpMethod.Patch, path, JsonNode.Parse(json), "application/merge-patch+json"))
            .IsSuccess.ShouldBeTrue();

    private async Task GuestAsync(string command) =>
        (await Tool.RunAsync("qemu-io", "-f", "raw", "-c", command, (await Cluster.StatusAsync("v", "endpoint.uri"))!)).EnsureSuccess();

    private async Task<string> MessageAsync(string text)
    {
        string message = "";
        await Eventually.TrueAsync(
            async () => (message = await Cluster.StatusAsync("v", "message") ?? "").Contains(text, StringComparison.Ordinal),
            $"the status says '{text}'");
        return message;
    }
}
