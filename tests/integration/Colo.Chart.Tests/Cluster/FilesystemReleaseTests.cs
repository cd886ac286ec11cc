using Colo.Chart.Tests.Render;
using Colo.Testing;
using static Colo.Chart.Tests.Render.FilesystemTargetTests;

namespace Colo.Chart.Tests.Cluster;

[Trait("Run", "rare")]
public sealed class FilesystemReleaseTests : IAsyncLifetime
{
    private readonly InstalledChart cluster = new();

    public ValueTask InitializeAsync() => cluster.InitializeAsync();

    public ValueTask DisposeAsync() => cluster.DisposeAsync();

    [Fact]
    public async Task The_claim_of_an_export_is_bound_stays_so_in_an_upgrade_and_follows_a_new_path()
    {
        const string Volumes = "jsonpath={.items[*].spec.nfs.path} {.items[*].status.phase}";
        await using IAsyncDisposable controllers =
            await cluster.Server.StartControllersAsync("persistentvolume-binder", "pv-protection", "pvc-protection");

        foreach (string path in new[] { "/volume1/backups", "/volume1/backups", "/volume2/backups" })
        {
            (await cluster.InstallAsync("upgrade", "--set", Target($"{Nfs},nfs.path={path}"))).EnsureSuccess();
            await Eventually.TrueAsync(
                async () => (await cluster.Admin.OutputAsync("get", "pv", "-o", Volumes)).Trim() == $"{path} Bound", "one volume is bound");
        }
    }

    [Fact]
    public async Task A_block_claim_is_refused_and_a_claim_of_our_own_class_needs_consent()
    {
        foreach (string mode in new[] { "Filesystem", "Block" })
        {
            await cluster.Admin.ApplyAsync(
                $$"""
                apiVersion: v1
                kind: PersistentVolumeClaim
                metadata: {name: {{mode.ToLowerInvariant()}}, namespace: {{ColoChart.Namespace}}}
                spec: {storageClassName: colo, volumeMode: {{mode}}, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi} } }
                """);
        }

        (await UpgradeAsync("claim=block")).Error.ShouldContain("block needs volumeMode Filesystem");
        (await UpgradeAsync("claim=filesystem")).Error.ShouldContain("would be lost together with this cluster's disks");
        (await UpgradeAsync("claim=filesystem,claimInCluster=true")).EnsureSuccess();

        Task<ToolResult> UpgradeAsync(string keys) => cluster.InstallAsync("upgrade", "--set", Target($"secret=keys,{keys}"));
    }
}
