using static Colo.Operator.Tests.Provisioning.StorageCluster;

namespace Colo.Operator.Tests.Provisioning;

// etcd is restored from a backup in which a claim was not bound yet.
public sealed partial class ProvisionerTests
{
    [Fact]
    public async Task A_volume_that_was_used_since_the_backup_is_kept_when_its_unbound_claim_is_deleted()
    {
        await CreateClaimAsync(Retain, Block);
        await BoundAsync();
        await WriteAsync(volume, Before);

        // The first guest of a clone leaves the same trace in its copies as a pod.
        string clone = await CreateCloneAsync();
        (string used, string persistent) = ($"{VolumesPath}/{clone}", $"{PersistentVolumesPath}/{clone}");
        await PhaseAsync(Claim + "-clone", "Bound");
        await WriteAsync(clone, After);
        await cluster.DeleteAsync(Claim + "-clone");
        await cluster.DeleteAsync(persistent);
        await cluster.GoneAsync(persistent);

        await cluster.StopOperatorAsync();
        await cluster.PatchAsync(used, """{"metadata": {"labels": {"colo.dev/provisioning": "true"} } }""");
        await RunOperatorAsync();

        await EventAsync(clone, $"It is kept, and you can bind it to a new claim. To delete it, run: kubectl delete rvol -n {Namespace}");
        await cluster.ShouldBeKeptAsync(clone);
        await ShouldStartWithAsync(clone, After);
        await cluster.Colo.Admin.OutputAsync("delete", "rvol", "-n", Namespace, clone, "--timeout=60s");
    }
}
