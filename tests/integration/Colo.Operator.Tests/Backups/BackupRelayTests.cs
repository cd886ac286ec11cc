using Colo.Contracts;
using Colo.Operator.Tests.Kit;
using Colo.Operator.VmAccess;
using Colo.Testing;
using Colo.Testing.Kube;
using Microsoft.Extensions.DependencyInjection;

namespace Colo.Operator.Tests.Backups;

public sealed class BackupRelayTests(KubeApiServerFixture kube) : BackupClusterTest(kube)
{
    [Fact]
    public async Task A_backup_is_exported_only_through_a_node_that_could_hold_its_volume()
    {
        await CreateAsync("imported", $"backupTarget: {Target}, backup: {(await BackUpAsync("first")).Reference}");
        await StatusAsync("imported", status => status.Phase == SnapshotPhase.Ready);
        await AddNodeAsync("c");
        await Cluster.Admin.OutputAsync("label", "node", Cluster.Node("a"), Cluster.Node("b"), "rack=safe");
        await Cluster.CreateVolumeAsync("v", "size: 16Mi, placement: {nodeSelector: {rack: safe}}");
        Subresource export = ActivatorUtilities.CreateInstance<Subresources>(Operator.Services).All
            .Single(one => one.Kind == ReplicatedVolumeSnapshot.KindName);

        await Cluster.Admin.OutputAsync("label", "node", Cluster.Node("a"), Cluster.Node("b"), "colo.dev/excluded=true");
        await Eventually.TrueAsync(
            async () => await RouteAsync() is var refusal
                && refusal.Contains($"{Cluster.Node("a")}, {Cluster.Node("b")}: excluded from placement", StringComparison.Ordinal)
                && refusal.Contains("without rack=safe", StringComparison.Ordinal),
            "no node may read the backup");

        await Cluster.Admin.OutputAsync("label", "node", Cluster.Node("c"), "rack=safe");
        await Eventually.TrueAsync(async () => await RouteAsync() == Cluster.Node("c"), "the only trusted node is the relay");

        async Task<string> RouteAsync()
        {
            try
            {
                return (await export.RouteAsync(new(Cluster.Namespace, "imported"), TestContext.Current.CancellationToken)).Node;
            }
            catch (AccessRefusedException e)
            {
                return e.Message;
            }
        }
    }
}
