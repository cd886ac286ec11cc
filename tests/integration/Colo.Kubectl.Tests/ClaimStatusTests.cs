using Colo.Testing;

namespace Colo.KubectlTests;

[Collection(nameof(PersistentVolume))]
public sealed class ClaimStatusTests(ColoCluster cluster)
{
    [Fact]
    public async Task A_volume_is_shown_and_found_by_its_claim_within_80_columns()
    {
        Coloctl app = await cluster.AsAdminAsync(), system = await cluster.AsAdminAsync(), other = await cluster.AsAdminAsync();
        string volume = $"pvc-{Guid.NewGuid()}", former = $"pvc-{Guid.NewGuid()}";
        string uid = await cluster.CreateVolumeAsync(system.Namespace, volume);
        await cluster.AddEventAsync(system.Namespace, volume, uid, "SwitchedOver", "node-a is primary", TimeSpan.Zero);
        await using PersistentVolume bound = await PersistentVolume.CreateAsync(cluster.Server, volume, app.Namespace, "data-postgres-0");

        // Neither a retained volume of a former claim nor a tenant's volume of the same name is the claim's.
        await cluster.CreateVolumeAsync(system.Namespace, former);
        await using PersistentVolume old = await PersistentVolume.CreateAsync(cluster.Server, former, app.Namespace, "data-postgres-0");
        await old.ReleaseAsync();
        await cluster.CreateVolumeAsync(other.Namespace, volume);
        await cluster.Admin.ApplyAsync(
            $$"""
            apiVersion: colo.dev/v1alpha1
            kind: ColoNode
            metadata: {name: node-a, namespace: {{system.Namespace}}}
            ---
            apiVersion: v1
            kind: PersistentVolumeClaim
            metadata: {name: waiting, namespace: {{app.Namespace}}}
            spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi} } }
            ---
            apiVersion: v1
            kind: ServiceAccount
            metadata: {name: default, namespace: {{app.Namespace}}}
            ---
            apiVersion: v1
            kind: Pod
            metadata: {name: postgres-0, namespace: {{app.Namespace}}}
            spec:
              containers: [{name: main, image: none}]
              volumes: [{name: data, persistentVolumeClaim: {claimName: data-postgres-0} }]
            """);

        string table = (await app.RunAsync("status")).EnsureSuccess();
        string all = (await app.RunAsync("status", "-A")).EnsureSuccess();
        string details = (await app.RunAsync("status", "data-postgres-0")).EnsureSuccess();

        table.ShouldMatch("^NAME .* POD\npvc/data-postgres-0 +Protected +node-a +node-b .* postgres-0\n$");
        all.ShouldMatch($"(?m)^{app.Namespace} +pvc/data-postgres-0 +Protected .*postgres-0$");
        details.ShouldMatch($"(?s)Name: +{app.Namespace}/data-postgres-0.*Pods: +postgres-0.*{uid}.*SwitchedOver");
        details.ShouldNotContain("sock");
        (table + details).Split('\n').ShouldAllBe(line => line.TrimEnd().Length <= 80);
        (await app.RunAsync("status", "-o", "wide")).EnsureSuccess().ShouldContain($"{system.Namespace}/{volume}");
        (await other.RunAsync("status", "pvc/data-postgres-0", "-A")).EnsureSuccess().ShouldContain(uid);
        (await app.RunAsync("events", "pvc/data-postgres-0")).EnsureSuccess().ShouldContain("SwitchedOver");
        (await other.RunAsync("status", "pvc/data-postgres-0")).ExitCode.ShouldBe(2);
        (await app.RunAsync("status", "typo")).Error.ShouldContain("There are: pvc/data-postgres-0");
        (await app.RunAsync("status", "waiting")).Error.ShouldContain("is Pending. See `kubectl describe pvc");

        // A script can pass each listed name to the next command.
        (await app.RunAsync("status", "-o", "json")).EnsureSuccess().ShouldContain(volume);
        (await app.RunAsync("status", volume, "-o", "json")).EnsureSuccess().ShouldContain(uid);
        (await app.RunAsync("verify", volume, "--wait=false")).EnsureSuccess().ShouldContain($"{system.Namespace}/{volume}");
        (await app.RunAsync("status", former)).ExitCode.ShouldBe(2);

        await using RunningTool watch = app.Start([], "status", "--watch");
        await Eventually.TrueAsync(() => watch.Output.Contains("postgres-0", StringComparison.Ordinal), "the claim is shown");
        await ColoCluster.PatchStatusAsync(cluster.Server, system.Namespace, volume, ColoCluster.Protected("node-a", "node-z"));
        await Eventually.TrueAsync(() => watch.Output.Contains("node-z", StringComparison.Ordinal), "the change is shown");
        watch.Output.ShouldNotContain(former);
    }
}
