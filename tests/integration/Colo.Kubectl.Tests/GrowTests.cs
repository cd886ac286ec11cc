using Colo.Cli;

namespace Colo.KubectlTests;

/// <summary>No operator runs here, so each request stays pending. src/ui/tests grows volumes on real agents.</summary>
[Collection(nameof(PersistentVolume))]
public sealed class GrowTests(ColoCluster cluster)
{
    [Fact]
    public async Task The_size_of_a_claim_is_raised_in_the_claim_and_not_in_its_volume()
    {
        Coloctl app = await cluster.AsAdminAsync(), system = await cluster.AsAdminAsync();
        string volume = $"pvc-{Guid.NewGuid()}";
        await cluster.CreateVolumeAsync(system.Namespace, volume);
        await using PersistentVolume bound = await PersistentVolume.CreateAsync(cluster.Server, volume, app.Namespace, "data");
        await cluster.Admin.ApplyAsync(
            $$"""
            apiVersion: colo.dev/v1alpha1
            kind: ColoNode
            metadata: {name: node-a, namespace: {{system.Namespace}}}
            ---
            apiVersion: storage.k8s.io/v1
            kind: StorageClass
            metadata: {name: {{app.Namespace}}}
            provisioner: other.example
            allowVolumeExpansion: true
            ---
            apiVersion: v1
            kind: PersistentVolumeClaim
            metadata: {name: data, namespace: {{app.Namespace}}}
            spec: {storageClassName: {{app.Namespace}}, accessModes: [ReadWriteOnce], resources: {requests: {storage: 20Gi} } }
            """);
        try
        {
            await cluster.Admin.OutputAsync(
                "patch", "pvc", "data", "-n", app.Namespace, "--subresource=status", "-p", "status: {phase: Bound}");

            (await app.RunAsync("grow", "pvc/data", "--size", "1Gi")).ExitCode.ShouldBe(ExitCode.Usage);
            (await app.RunAsync("grow", "pvc/data", "--size", "30Gi", "--timeout", "1s")).Error.ShouldContain("has not grown yet");

            (await FieldAsync(app, "pvc/data", "spec.resources.requests.storage")).ShouldBe("30Gi");
            (await FieldAsync(system, $"rvol/{volume}", "spec.size")).ShouldBe("20Gi");
        }
        finally
        {
            await cluster.Admin.OutputAsync("delete", "colonode", "node-a", "-n", system.Namespace);
        }
    }

    private async Task<string> FieldAsync(Coloctl owner, string name, string field) =>
        (await cluster.Admin.OutputAsync("get", name, "-n", owner.Namespace, "-o", $"jsonpath={{.{field}}}")).Trim();
}
