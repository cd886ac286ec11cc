using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Operator.Tests.Backups;

public sealed class BackupIsolationTests(KubeApiServerFixture kube) : BackupClusterTest(kube)
{
    private const string OtherNamespace = "OtherNamespace";

    [Fact]
    public async Task A_tenant_can_neither_import_nor_restore_nor_delete_the_backup_of_another_namespace_or_a_copy_of_it()
    {
        string original = (await BackUpAsync("first")).Reference!, copy = Tenant + original[Cluster.Namespace.Length..];
        (await Tool.RunAsync("cp", "-r", Cluster.File($"target/{Cluster.Namespace}"), Cluster.File($"target/{Tenant}"))).EnsureSuccess();

        foreach ((string name, string reference) in new[] { ("forged", original), ("forged-copy", copy) })
        {
            await ForgedRestoreShouldBeRefusedAsync(name, reference);
            await DeleteAsync(name, Tenant);
            File.Exists(Cluster.File("target/" + reference.Insert(reference.LastIndexOf('/'), "/snapshots"))).ShouldBeTrue(name);
        }

        // The last one stands for an administrator whom the tenant has asked to import "its" backup.
        foreach ((string name, string reference, string space) in
            new[] { ("original", original, Tenant), ("copy", copy, Tenant), ("favour", copy, Cluster.Namespace) })
        {
            await CreateAsync(name, $"backupTarget: {Target}, backup: {reference}", space);
            SnapshotStatus refused = await StatusAsync(name, now => (now.Backup?.Reason ?? now.Backup?.Reference) is not null, space);
            (refused.Backup!.Reason, refused.Backup.Reference, refused.Size).ShouldBe((OtherNamespace, null, null), name);
            await DeleteAsync(name, space);
        }

        CatalogPage catalog = await ListAsync(Target);
        catalog.Entries.ShouldHaveSingleItem().Reference.ShouldBe(original);
        catalog.Warnings.ShouldHaveSingleItem().ShouldContain(OtherNamespace);
    }

    /// <summary>Gives a snapshot of the tenant a status which says that it has made this backup, and tries to restore it.</summary>
    private async Task ForgedRestoreShouldBeRefusedAsync(string snapshot, string reference)
    {
        string volumes = $"/apis/colo.dev/v1alpha1/namespaces/{Tenant}/replicatedvolumes";
        await CreateAsync(snapshot, $"volume: absent, backupTarget: {Target}", Tenant);
        await StatusAsync(snapshot, _ => true, Tenant);
        await SendAsync(
            HttpMethod.Post,
            volumes,
            $$"""
            {"apiVersion": "colo.dev/v1alpha1", "kind": "ReplicatedVolume", "metadata": {"name": "{{snapshot}}"},
             "spec": {"size": "16Mi", "replicas": 1, "source": {"snapshot": "{{snapshot}}"} } }
            """);

        // A reconcile that is still running overwrites the status, so it is forged again.
        string status = $$"""{"status": {"backup": {"target": "{{Target}}", "reference": "{{reference}}"} } }""";
        await Eventually.TrueAsync(
            async () =>
            {
                await SendAsync(HttpMethod.Patch, PathOf(snapshot, Tenant) + "/status", status);
                return $"{(await Cluster.Server.SendAsync(HttpMethod.Get, $"{volumes}/{snapshot}")).Body["status"]}"
                    .Contains(OtherNamespace, StringComparison.Ordinal);
            },
            $"the restore of {snapshot} is refused");
        (await Cluster.Server.SendAsync(HttpMethod.Delete, $"{volumes}/{snapshot}")).IsSuccess.ShouldBeTrue();
    }

    private async Task SendAsync(HttpMethod method, string path, string json)
    {
        KubeAnswer answer = await Cluster.Server.SendAsync(
            method, path, JsonNode.Parse(json), method == HttpMethod.Patch ? "application/merge-patch+json" : "application/json");
        answer.IsSuccess.ShouldBeTrue($"{answer.Body}");
    }
}
