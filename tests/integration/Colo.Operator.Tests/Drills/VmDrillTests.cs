using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Operator.Tests.Kit;
using Colo.Testing;
using Colo.Testing.Kube;
using Colo.Testing.Local;

namespace Colo.Operator.Tests.Drills;

/// <summary>Real keepers and QEMUs. A standby needs the provisioner, so these tests have their own API server.</summary>
[Trait("Run", "rare")]
public sealed class VmDrillTests(KubeApiServerFixture kube) : DrillClusterTest(kube), IClassFixture<KubeApiServerFixture>
{
    [Fact]
    public async Task A_drill_proves_a_guest_that_boots_and_notices_one_that_no_longer_does()
    {
        await using QemuKubelet kubelet = new(Cluster);
        (await Tool.BashAsync(
            $"""
            cd {Cluster.File("")}; GUEST_AGENT=1 {Built.Repository}/eng/vm-guest/make.sh .
            cp boot.img broken.img; mdel -i broken.img ::linux
            """)).EnsureSuccess();
        await BackUpVmAsync("good", "boot.img", "data.img");
        await BackUpVmAsync("broken", "broken.img");
        await LoseSiteAndFollowAsync(Tenant, "suspend: true");
        await StandbyAsync(now => now.Workloads is [{ Phase: WorkloadPhase.Following }, { Phase: WorkloadPhase.Following }], "it follows");

        (await DrillAsync($"--workload={Tenant}/vm/good")).EnsureSuccess().ShouldContain("its guest agent has answered");

        JsonNode pod = kubelet.LastPod.ShouldNotBeNull()["spec"]!;
        ((bool?)pod["hostNetwork"] ?? false).ShouldBeFalse();
        List<string> arguments = [.. pod["initContainers"]![0]!["args"]!.AsArray().Select(word => $"{word}")];
        arguments.ShouldNotContain("--pod-network");
        VolumeDocument.FromJson<VmMachine>(arguments[arguments.IndexOf("--machine") + 1]).Networks.ShouldBeEmpty();

        await KubectlAsync(
            "-n", Cluster.Namespace, "patch", "standby/site", "--type=merge", """-p={"spec": {"drill": {"timeout": "12s"}}}""");
        ToolResult failed = await DrillAsync($"--workload={Tenant}/vm/broken");

        failed.ExitCode.ShouldBe(1);
        failed.Output.ShouldContain("(NotBootable)");
        (await DrillAsync($"--workload={Tenant}/vm/broken", $"--save-screen={Cluster.File("screen.png")}")).EnsureSuccess();
        byte[] screen = await File.ReadAllBytesAsync(Cluster.File("screen.png"));
        screen[1..4].ShouldBe("PNG"u8.ToArray());
        screen.Length.ShouldBeGreaterThan(2000, "a black screen is smaller");
        (await StandbyAsync(_ => true, "it has a status")).Drill!.Results.Select(result => result.ProvenTime is not null)
            .ShouldBe([false, true]);
        await NoClonesAsync();
    }

    [Fact]
    public async Task An_operator_that_is_killed_after_each_write_of_a_drill_completes_it_and_leaves_no_clone()
    {
        await using QemuKubelet kubelet = new(Cluster);
        (await Tool.BashAsync(
            $"""
            cd {Cluster.File("")}; as --32 -o login.o '{Built.Repository}/tests/integration/Colo.Operator.Tests/Drills/login.s'
            ld -m elf_i386 -Ttext 0x7c00 -e 0x7c00 --oformat binary -o login.img login.o; truncate -s 1M login.img
            """)).EnsureSuccess();
        await BackUpVmAsync("db", "login.img", "login.img");
        await LoseSiteAndFollowAsync(Tenant, "suspend: true");
        await StandbyAsync(now => now.Workloads is [{ Phase: WorkloadPhase.Following }], "it follows");
        await Operator.DisposeAsync();
        await RequestAsync();

        int kills = 0;
        for (bool isOver = false; !isOver;)
        {
            await using MortalOperator mortal = await MortalOperator.StartAsync(
                Cluster, steps: 1, IsWriteOfDrill, log: Say, more: await OperatorArgumentsAsync());
            await Eventually.TrueAsync(
                async () => mortal.Mortality.Died.IsCompleted
                    || (isOver = (await StandbyAsync(_ => true, "it has a status")).Drill?.Results is [_] && await ClonesAsync() == ""),
                "the operator takes a step");
            kills += isOver ? 0 : 1;
        }

        kills.ShouldBeGreaterThan(10);
        (await StandbyAsync(_ => true, "it has a status")).Drill!.Results[0].Message
            .ShouldStartWith("The clone has booted to a login prompt");

        // Secrets are left out, because a repeated attempt first deletes that of the former one.
        static bool IsWriteOfDrill(string request) => request.Split(' ', '/') switch
        {
            [_, .., "standbys", _, "status"] => true,
            ["POST", .., ProtectedVirtualMachine.Plural or ReplicatedVolume.Plural] => true,
            ["DELETE", .., ProtectedVirtualMachine.Plural or ReplicatedVolume.Plural, _] => true,
            _ => false,
        };
    }

    [Fact]
    public async Task A_promotion_and_the_deletion_of_the_standby_end_a_drill_and_delete_only_its_clones()
    {
        await using QemuKubelet kubelet = new(Cluster);
        await File.WriteAllBytesAsync(Cluster.File("empty.img"), new byte[1 << 20]);
        await BackUpVmAsync("db", "empty.img");
        await LoseSiteAndFollowAsync(Tenant, "timeout: 1h");
        await StandbyAsync(now => now.Drill?.Running is { Step: DrillStep.Booting, Progress: 1 }, "the clone runs");
        string standby = await KubectlAsync("-n", Cluster.Namespace, "get", "standby/site", "-o=yaml");

        // A tenant's volume looks like a clone, and names a snapshot of another namespace.
        await Cluster.Admin.ApplyAsync(
            $$"""
            apiVersion: colo.dev/v1alpha1
            kind: ReplicatedVolume
            metadata:
              name: drill-forged
              namespace: {{Tenant}}
              labels: {colo.dev/drill: site}
              annotations: {colo.dev/drill-source-namespace: {{Cluster.Namespace}} }
            spec: {size: 16Mi, source: {snapshot: other} }
            """);
        await KubectlAsync("-n", Cluster.Namespace, "delete", "standby/site");
        await NoClonesAsync();
        await Eventually.TrueAsync(
            async () => (await KubectlAsync("-n", Tenant, "get", "rvol/drill-forged", "-o=jsonpath={.status}"))
                .Contains($"The snapshot {Tenant}/other does not exist", StringComparison.Ordinal),
            "the tenant's volume stays, and looks in its own namespace");

        await Cluster.Admin.ApplyAsync(string.Join('\n', standby.Split('\n').Where(line => !line.Contains("resourceVersion:"))));
        await StandbyAsync(now => now.Drill?.Running is { Step: DrillStep.Booting, Progress: 1 }, "another clone runs");
        string promotion = new StandbyRequest(Promotes: true, DateTimeOffset.UtcNow).Format();
        await KubectlAsync("-n", Cluster.Namespace, "annotate", "standby/site", $"{StandbyRequest.Annotation}={promotion}");

        (await StandbyAsync(now => now is { Request.Step: StandbyStep.Done, Drill.Running: null }, "it is promoted"))
            .Drill!.Results.ShouldBeEmpty();
        await NoClonesAsync();
    }

    [Fact]
    public async Task A_clone_without_room_fails_with_that_reason()
    {
        await File.WriteAllBytesAsync(Cluster.File("empty.img"), new byte[1 << 20]);
        await BackUpVmAsync("db", "empty.img");
        await LoseSiteAndFollowAsync(Tenant, "suspend: true, timeout: 5s");
        await StandbyAsync(now => now.Workloads is [{ Phase: WorkloadPhase.Following }], "it follows");
        await KubectlAsync("label", "node", Cluster.Node("a"), Cluster.Node("b"), "colo.dev/excluded=true");

        ToolResult result = await DrillAsync();

        result.ExitCode.ShouldBe(1);
        result.Output.ShouldContain("(NoRoom): No node has room for the clone");
        await NoClonesAsync();
    }

    [Fact]
    public async Task The_operator_may_create_and_delete_only_the_objects_of_drills()
    {
        await KubectlAsync("-n", Cluster.Namespace, "create", "secret", "generic", "drill-of-a-user");
        await Cluster.Admin.ApplyAsync(
            $$"""
            apiVersion: colo.dev/v1alpha1
            kind: ProtectedVirtualMachine
            metadata: {name: real, namespace: {{Cluster.Namespace}} }
            spec: {running: false, memory: 16Mi, disks: [{name: root, volume: v}]}
            """);

        foreach (string command in new[] { "delete secret drill-of-a-user", "delete pvm real", "create secret generic drill-unlabelled" })
        {
            string[] arguments = [$"--kubeconfig={Cluster.OperatorKubeconfig}", "-n", Cluster.Namespace, .. command.Split(' ')];
            await Eventually.TrueAsync(
                async () => (await Tool.RunAsync(await KubePrograms.PathOfAsync("kubectl"), [.. arguments, "--dry-run=server"])).Error
                    .Contains("only with the objects of a drill", StringComparison.Ordinal),
                $"the policy rejects `{command}`");
        }
    }

    private async Task BackUpVmAsync(string name, params string[] images)
    {
        await Task.WhenAll(images.Select((image, i) => FillAsync(Tenant, $"{name}-d{i}", Cluster.File(image))));
        await Cluster.Admin.ApplyAsync(
            $$"""
            apiVersion: colo.dev/v1alpha1
            kind: ProtectedVirtualMachine
            metadata: {name: {{name}}, namespace: {{Tenant}} }
            spec:
              running: false
              memory: 256Mi
              networks: [{name: pod}]
              disks: [{{string.Join(", ", images.Select((_, i) => $"{{name: d{i}, volume: {name}-d{i}}}"))}}]
            """);
        (await Tool.RunAsync(
            Built.Program("Colo.Cli", "coloctl"),
            ["vm", "snapshot", name, $"--backup-target={Target}", "-n", Tenant, "--kubeconfig", Cluster.Server.AdminKubeconfig]))
                .EnsureSuccess();
    }

    private Task<string> RequestAsync() =>
        KubectlAsync("-n", Cluster.Namespace, "annotate", "standby/site", $"{DrillRequest.Annotation}=now");

    private async Task<string> ClonesAsync() =>
        (await KubectlAsync("-n", Cluster.Namespace, "get", "pvm,rvol", "-l", DrillMarks.Label, "-o=name")).Trim();

    private Task NoClonesAsync() => Eventually.TrueAsync(async () => await ClonesAsync() == "", "the clones are gone");
}
