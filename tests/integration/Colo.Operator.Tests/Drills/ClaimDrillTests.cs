using Colo.Contracts;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Operator.Tests.Drills;

/// <summary>A standby needs the provisioner, so these tests have their own API server.</summary>
public sealed class ClaimDrillTests(KubeApiServerFixture kube) : DrillClusterTest(kube), IClassFixture<KubeApiServerFixture>
{
    [Fact(NeedsRoot = true)]
    public async Task A_drill_tells_a_sound_claim_from_a_corrupt_one_and_notices_a_damaged_backup()
    {
        (await Tool.BashAsync(
            $"""
            cd {Cluster.File("")}; mkdir files; cp random files/orders; truncate -s 16M sound.img; mkfs.ext4 -q -d files sound.img
            truncate -s 16M corrupt.img; echo lost >files/orders; mkfs.ext4 -q -d files corrupt.img
            debugfs -w -R 'clri /orders' corrupt.img
            """)).EnsureSuccess();
        await Cluster.Admin.ApplyAsync(
            "{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: drilled}, provisioner: csi.colo.dev}");
        await Task.WhenAll(
            BackUpClaimAsync("sound", "sound.img", "Filesystem"), BackUpClaimAsync("corrupt", "corrupt.img", "Filesystem"),
            BackUpClaimAsync("raw", "corrupt.img", "Block"));
        await LoseSiteAndFollowAsync(Cluster.Namespace, "");

        StandbyStatus status = await StandbyAsync(now => now.Drill?.Results.Count == 3, "each claim has its first drill");

        (DrillResult corrupt, DrillResult raw, DrillResult sound) =
            (status.Drill!.Results[0], status.Drill.Results[1], status.Drill.Results[2]);
        (corrupt.Reason, corrupt.ProvenTime).ShouldBe(("CorruptFilesystem", null));
        corrupt.Message.ShouldContain("Entry 'orders'");
        (raw.Reason, raw.Message).ShouldBe(
            (null, "All blocks of the raw claim can be read. Their content was not checked. Its backups are complete."));
        (sound.Reason, sound.ProvenTime).ShouldBe((null, status.Workloads[2].AppliedTime.ShouldNotBeNull()));
        (await DrillAsync($"--workload={sound.Workload}")).EnsureSuccess().ShouldContain("e2fsck has found no error");
        (await DrillAsync("--workload=shop/vm/none")).ExitCode.ShouldBe(2);

        DamagePack();
        ToolResult damaged = await DrillAsync($"--workload={sound.Workload}", "--read-data");

        damaged.ExitCode.ShouldBe(1);
        damaged.Output.ShouldContain($"FAILED   {sound.Workload} (DamagedBackup): The backup of sound has lost");
    }

    private async Task BackUpClaimAsync(string name, string image, string volumeMode)
    {
        await FillAsync(Cluster.Namespace, name, Cluster.File(image));
        await Cluster.Admin.ApplyAsync(
            $$"""
            apiVersion: colo.dev/v1alpha1
            kind: ReplicatedVolumeSnapshot
            metadata:
              name: {{name}}
              namespace: {{Cluster.Namespace}}
              annotations: {colo.dev/claim: {{Tenant}}/{{name}}, colo.dev/volume-mode: {{volumeMode}}, colo.dev/storage-class: drilled}
            spec: {volume: {{name}}, backupTarget: {{Target}} }
            """);
    }
}
