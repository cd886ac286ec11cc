using System.Net;
using System.Net.Sockets;
using System.Text.Json.Nodes;
using Colo.Cli.Doctor;
using Colo.Contracts;
using Colo.Testing;
using Colo.Testing.Kube;
using Colo.Testing.Tls;
using static Colo.Contracts.CheckResult;

namespace Colo.KubectlTests.Doctor;

/// <summary>Has its own API server, because other tests expect no Lease of an operator.</summary>
[Trait("Run", "rare")]
public sealed class DoctorTests(KubeApiServerFixture kube) : IClassFixture<KubeApiServerFixture>
{
    [Fact]
    public async Task Real_agents_pass_until_one_dies_and_missing_rights_never_give_OK()
    {
        await using ChartInstallation chart = await ChartInstallation.StartAsync(kube, "a", "b");
        await using OperatorProcess leader = StartLeader(chart);
        await AddTwoHealthyNodesAsync(chart);

        string healthy = await TextAsync(chart.Admin, exitCode: 0);
        healthy.ShouldMatch("OK +ports +the agents reach each other");
        string version = System.Text.RegularExpressions.Regex.Escape((await chart.Admin.RunAsync("--version")).Output.Trim());
        healthy.ShouldMatch($@"(?s)OK +versions .*coloctl\s+{version}.*agent\s+{version}");

        await kube.Admin.OutputAsync("create", "clusterrole", "lister", "--verb=list", "--resource=*.*");
        await kube.Admin.OutputAsync("create", "clusterrolebinding", "lister", "--clusterrole=lister", "--user=lister");
        string lister = await TextAsync(new(await kube.Server.KubeconfigForUserAsync("lister"), chart.Admin.Namespace), exitCode: 6);
        lister.ShouldMatch("(?s)NOT CHECKED modules.*OK +pools.*You may not use pods/exec");
        string guest = await TextAsync(new(await kube.Server.KubeconfigForUserAsync("guest"), chart.Admin.Namespace), exitCode: 6);
        guest.Split('\n').Where(line => line.StartsWith("OK", StringComparison.Ordinal)).ShouldHaveSingleItem().ShouldContain("crds");

        await chart.Cluster["b"].KillAsync();
        await Eventually.TrueAsync(
            async () => (await chart.Admin.RunAsync("nodes")).Output.Contains("Offline", StringComparison.Ordinal), "b is offline");
        Diagnosis found = await chart.DiagnoseAsync();
        Has(found, Problem, "ports", "a", "cannot reach b-");
        Has(found, Problem, "ports", "b", "The operator has no connection");
        Has(found, Problem, "nodes", null, "needs 2 nodes");
        Has(found, NotChecked, "pools", "b", "no report");
    }

    [Fact]
    public async Task A_node_that_the_control_plane_needs_is_a_warning_until_etcd_has_a_third_vote()
    {
        await using ChartInstallation chart = await ChartInstallation.StartAsync(kube, "a", "b");
        await using OperatorProcess leader = StartLeader(chart);
        await AddTwoHealthyNodesAsync(chart);
        (string a, string b) = (chart.Cluster.Node("a"), chart.Cluster.Node("b"));
        (await TextAsync(chart.Admin, exitCode: 0)).ShouldNotContain("control-plane");

        await kube.Admin.OutputAsync("label", "node", a, "node-role.kubernetes.io/control-plane=");
        (await TextAsync(chart.Admin, exitCode: 0)).ShouldMatch($@"(?s)WARNING: control-plane on {a}\n.*one API\s+server.*small\s+device");

        await kube.Admin.OutputAsync("label", "node", b, "node-role.kubernetes.io/control-plane=");
        (await TextAsync(chart.Admin, exitCode: 0)).ShouldNotContain("control-plane");

        await kube.Admin.OutputAsync("create", "serviceaccount", "etcd", "-n", "kube-system");
        await AddEtcdPodAsync(a);
        await AddEtcdPodAsync(b);
        (await TextAsync(chart.Admin, exitCode: 0)).ShouldMatch($@"(?s)WARNING: control-plane on {a}, {b}\n.*third\s+vote");

        await chart.Cluster.Server.CreateAsync("/api/v1/nodes", "small", new JsonObject { ["node-role.kubernetes.io/etcd"] = "true" });
        (await TextAsync(chart.Admin, exitCode: 0)).ShouldMatch("OK +control-plane +survives");

        await kube.Admin.OutputAsync("delete", "node", "small");
        await kube.Admin.OutputAsync("label", "node", a, "colo.dev/excluded=true");
        await Eventually.TrueAsync(
            async () => (await chart.DiagnoseAsync()).Findings.Where(f => f.Check == "control-plane").ToArray() is [var only]
                && only.Node == b,
            "an evacuated node has no warning");

        Task AddEtcdPodAsync(string node) => kube.Admin.ApplyAsync(
            $$"""
            apiVersion: v1
            kind: Pod
            metadata: {name: etcd-{{node}}, namespace: kube-system, labels: {component: etcd, tier: control-plane} }
            spec: {nodeName: {{node}}, serviceAccountName: etcd, containers: [{name: etcd, image: etcd}]}
            """);
    }

    [Fact]
    public async Task Each_fault_of_a_pod_or_node_has_its_remedy()
    {
        await using ChartInstallation chart = await ChartInstallation.StartAsync(kube);
        foreach (string node in (string[])["arch", "pull", "mount", "dead", "old", "new"])
        {
            await chart.AddNodeAsync(node, "agent");
        }

        chart.Kubelet.Log = previous => previous ? "exec /usr/bin/dotnet: exec format error\n" : "";
        chart.Kubelet.Exec = (_, _) => Tool.RunAsync(AgentCommandLine.Program, "a-verb-of-a-later-release");
        await chart.CrashAsync("agent-arch");
        await chart.ContainerAsync("agent-new", $"'state': {{'running': {{'startedAt': '{DateTime.UtcNow:s}Z'}} }}");
        await chart.ContainerAsync("agent-pull", "'state': {'waiting': {'reason': 'ErrImagePull', 'message': 'not found'}}");
        await chart.WarnAsync(
            await chart.ContainerAsync("agent-mount", "'state': {'waiting': {'reason': 'ContainerCreating'}}"),
            @"MountVolume.SetUp failed for volume \'csi-registration\' : hostPath type check failed");
        await chart.NodeStatusAsync("dead", "'conditions': [{'type': 'Ready', 'status': 'Unknown'}]");
        await chart.NodeStatusAsync("old", "'nodeInfo': {'kernelVersion': '5.4.0-generic'}");
        await kube.Admin.OutputAsync("set", "image", "-n", chart.Admin.Namespace, "pod/agent-old", "agent=colo-agent:old");
        await kube.Admin.OutputAsync("delete", "csidriver/csi.colo.dev", $"csinode/{chart.Cluster.Node("old")}");
        await chart.PatchAsync(chart.Core, "'metadata': {'labels': {'pod-security.kubernetes.io/enforce': 'baseline'}}");

        Diagnosis found = await chart.DiagnoseAsync();

        Has(found, Problem, "agents", "arch", "the node's architecture");
        Has(found, Problem, "agents", "pull", "imagePullSecrets");
        Has(found, Problem, "agents", "mount", "csi.kubeletDirectory");
        Has(found, Problem, "nodes", "dead", "not Ready");
        Has(found, NotChecked, "agents", "dead", "not Ready");
        Has(found, Problem, "kernel", "old", "5.8");
        Has(found, Warning, "versions", "old", "colo-agent:old");
        Has(found, NotChecked, "modules", "old", "check failed");
        Has(found, Problem, "kubelet-directory", "old", "has not registered");
        Has(found, NotChecked, "pools", "old", "No operator");
        Has(found, NotChecked, "kubelet-directory", "new", "still starting");
        Has(found, NotChecked, "ports", "new", "still starting");
        Has(found, Problem, "operator", null, "No operator renews");
        Has(found, Problem, "keepers", null, "lacks pods");
        Has(found, Problem, "csi-driver", null, "missing");
        Has(found, Problem, "pod-security", null, "enforce=privileged");
        await TextAsync(chart.Admin, exitCode: 1);
    }

    [Fact]
    public async Task A_pod_that_stays_on_a_dead_node_is_named_with_a_command_that_frees_it()
    {
        await using ChartInstallation chart = await ChartInstallation.StartAsync(kube);
        await chart.AddNodeAsync("dead", "agent");
        string space = chart.Admin.Namespace;
        await kube.Admin.ApplyAsync(
            $$"""
            apiVersion: v1
            kind: PersistentVolume
            metadata: {name: pvc-{{space}} }
            spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], csi: {driver: csi.colo.dev, volumeHandle: pvc-{{space}} },
              claimRef: {namespace: {{space}}, name: data} }
            """);
        await AddPodAsync("postgres-0", "data");
        await AddPodAsync("unrelated-0", "foreign");
        Has(await chart.DiagnoseAsync(), Ok, "pods", null, "none waits");

        await chart.NodeStatusAsync("dead", "'conditions': [{'type': 'Ready', 'status': 'Unknown'}]");
        Has(await chart.DiagnoseAsync(), Problem, "pods", "dead", "KeptOnLostNode");

        await chart.Cluster.InstallAsync(["operator-deployment.yaml"], "--set=tls.mode=none,csi.freePodsOfLostNodes=false");
        Finding stranded = (await chart.DiagnoseAsync()).Findings.Where(f => f.Check == "pods").ShouldHaveSingleItem();
        stranded.Message.ShouldContain($"{space}/postgres-0");
        stranded.Remedy.ShouldNotBeNull().ShouldContain("csi.freePodsOfLostNodes=true");

        await kube.Admin.OutputAsync(stranded.Command!.Split(' ')[1..]);
        Has(await chart.DiagnoseAsync(), Warning, "pods", null, "csi.freePodsOfLostNodes=true");

        Task AddPodAsync(string name, string claim) => kube.Admin.ApplyAsync(
            $$"""
            apiVersion: v1
            kind: Pod
            metadata: {name: {{name}}, namespace: {{space}},
              ownerReferences: [{apiVersion: apps/v1, kind: StatefulSet, name: db, uid: u, controller: true}]}
            spec: {nodeName: {{chart.Cluster.Node("dead")}}, serviceAccountName: colo-agent, containers: [{name: db, image: none}],
              volumes: [{name: data, persistentVolumeClaim: {claimName: {{claim}} } }]}
            """);
    }

    [Fact]
    public async Task Operators_on_one_node_are_a_warning_until_one_runs_elsewhere()
    {
        await using ChartInstallation chart = await ChartInstallation.StartAsync(kube);
        await chart.AddNodeAsync("a", "operator", "operator.second");
        await chart.AddNodeAsync("b", "agent");

        Has(await chart.DiagnoseAsync(), Warning, "operator", null, "All operators run on a-");

        await chart.AddNodeAsync("c", "operator");
        (await chart.DiagnoseAsync()).Findings.ShouldNotContain(f => f.Check == "operator" && f.Result == Warning);
    }

    [Fact]
    public async Task Two_hundred_silent_nodes_are_one_finding_on_the_screen()
    {
        await using ChartInstallation chart = await ChartInstallation.StartAsync(kube);
        await Parallel.ForAsync(0, 200, async (i, _) => await chart.AddNodeAsync($"n{i}", "agent"));

        string text = await TextAsync(chart.Admin, exitCode: 1, "--timeout=5s");

        text.ShouldMatch(@"and\s+195\s+more\s+The pod did not answer in time");
        text.Split('\n').Length.ShouldBeLessThan(80);
    }

    [Fact]
    public async Task An_agent_finds_a_closed_port_and_a_certificate_that_ends_or_has_ended()
    {
        using TempDirectory root = new(onTmpfs: true);
        using TestAuthority authority = new("ca");
        await authority.MountAsync(root.File("tls"), TestAuthority.AgentName);
        await using AgentUnderTest agent =
            await AgentUnderTest.StartAsync("a", root.File("a"), root.File("records"), "--tls-directory", root.File("tls"));
        using Socket closed = new(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        closed.Bind(new IPEndPoint(IPAddress.Loopback, 0));

        Diagnosis found = await CheckAsync();
        Has(found, Problem, "ports", null, "Connection refused");
        Has(found, Warning, "certificates", null, "The agent's certificate expires");

        await authority.MountAsync(root.File("tls"), TestAuthority.AgentName, expired: true);
        Has(await CheckAsync(), Problem, "certificates", null, "not now");

        async Task<Diagnosis> CheckAsync() => new(null, Ok, VolumeDocument.FromJson<Finding[]>(
            (await Tool.RunAsync(AgentCommandLine.Program, "check-node", $"{agent.Pid}", $"b={closed.LocalEndPoint}")).EnsureSuccess()));
    }

    [Fact]
    public async Task A_report_has_both_logs_and_none_of_the_planted_secrets()
    {
        await using ChartInstallation chart = await ChartInstallation.StartAsync(kube);
        await chart.AddNodeAsync("a", "agent");
        await chart.AddNodeAsync("dead", "agent");
        await chart.NodeStatusAsync("dead", "'conditions': [{'type': 'Ready', 'status': 'Unknown'}]");
        await chart.WarnAsync(await chart.CrashAsync("agent-a"), "GET https://images.example/a?sig=hunter2 failed");
        chart.Kubelet.Log = previous => $"previous is {previous}\nAuthorization: Bearer hunter2\n";
        await chart.PostAsync($"{chart.Core}/secrets", "login", "'stringData': {'a': 'hunter2'}");
        string definition = Convert.ToBase64String("userData: hunter2"u8);
        await kube.Admin.OutputAsync("set", "env", "daemonsets", "--all", "-n", chart.Admin.Namespace, "PLAIN=hunter2");
        await kube.Admin.ApplyAsync(
            $$"""
            apiVersion: colo.dev/v1alpha1
            kind: ProtectedVirtualMachine
            metadata: {name: web, namespace: {{chart.Admin.Namespace}} }
            spec:
              memory: 1Gi
              disks: [{name: root, size: 1Gi, source: {url: "https://images.example/hunter2?s=hunter2"} }]
              cloudInit: {userData: "#!/bin/sh\necho hunter2", networkData: "version: 2 # hunter2"}
            ---
            apiVersion: colo.dev/v1alpha1
            kind: ReplicatedVolumeSnapshot
            metadata: {name: first, namespace: {{chart.Admin.Namespace}}, annotations: {colo.dev/vm-definition: "{{definition}}"} }
            spec: {volume: web-root}
            ---
            apiVersion: v1
            kind: PersistentVolumeClaim
            metadata: {name: data, namespace: {{chart.Admin.Namespace}}, annotations: {note: hunter2} }
            spec: {storageClassName: colo, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi} } }
            """);

        Dictionary<string, string> files = await ReportTests.ReportAsync(chart.Admin);

        TestContext.Current.TestOutputHelper!.WriteLine(files["missing.txt"] + files["resources/protectedvirtualmachines.yaml"]);
        files["pods/agent-a/agent.log"].ShouldStartWith("previous is False");
        files["pods/agent-a/agent.previous.log"].ShouldStartWith("previous is True");
        files["doctor.txt"].ShouldContain("Authorization:");
        files["events/installation.yaml"].ShouldContain("images.example");
        files["resources/protectedvirtualmachines.yaml"].ShouldContain("userData: REDACTED");
        files["resources/persistentvolumeclaims.yaml"].ShouldContain("note: REDACTED");
        files["resources/daemonsets.yaml"].ShouldContain("PLAIN");
        files["missing.txt"].ShouldContain("pods/agent-dead/agent.log: The node is not Ready");
        files["missing.txt"].ShouldNotContain(".yaml");
        files.Where(file => Leaks.Contains(file.Value, "hunter2")).ShouldBeEmpty();
    }

    private static OperatorProcess StartLeader(ChartInstallation chart) => OperatorProcess.Start(
        [.. chart.Cluster.OperatorArguments().Except(["--leader-elect=false"]), "--leader-elect=true", "--leader-lease=60s"]);

    private static async Task AddTwoHealthyNodesAsync(ChartInstallation chart)
    {
        await chart.AddNodeAsync("a", "agent", "keeper", "operator");
        await chart.AddNodeAsync("b", "agent", "keeper", "operator");
        chart.Kubelet.Exec = (pod, command) =>
            Tool.RunAsync(AgentCommandLine.Program, [command[2], $"{chart.Cluster[pod[^1..]].Pid}", .. command[4..]]);
        string[] nodes = ["nodes", "--operator-namespace", chart.Admin.Namespace];
        await Eventually.TrueAsync(
            async () => (await chart.Admin.RunAsync(nodes)).Output.Split(" Ready ").Length == 3, "both nodes are published");
    }

    private static void Has(Diagnosis found, CheckResult result, string check, string? node, string text) =>
        string.Join('\n', found.Findings.Where(f => (f.Result, f.Check, f.Node?.Split('-')[0]) == (result, check, node)))
            .ShouldContain(text, customMessage: DiagnosisText.Of(found, wide: true));

    private static async Task<string> TextAsync(Coloctl user, int exitCode, params string[] more)
    {
        ToolResult result = await user.RunAsync(["doctor", .. more]);
        TestContext.Current.TestOutputHelper!.WriteLine(result.Output);
        result.ExitCode.ShouldBe(exitCode, result.Error);
        result.Output.Split('\n').ShouldAllBe(line => line.Length <= 80);
        return result.Output;
    }
}
