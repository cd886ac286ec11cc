using System.Text.Json.Nodes;
using Colo.Chart.Tests.Render;
using Colo.Contracts;
using Colo.Testing;

namespace Colo.Chart.Tests.Cluster;

[Trait("Run", "rare")]
public sealed class BackupReleaseTests
{
    [Fact]
    public async Task A_target_that_an_upgrade_adds_gets_a_certificate_from_the_operator()
    {
        await using InstalledChart cluster = new();
        await cluster.InitializeAsync();

        (await cluster.InstallAsync("upgrade", "--reuse-values", "--set", BackupTargetTests.Offsite)).EnsureSuccess();
        using TempDirectory root = new();
        await using ShippedProgram running =
            await ShippedProgram.StartOperatorAsync(cluster, root.Path, more: ["--set", BackupTargetTests.Offsite]);

        TlsSecret? managed = null;
        await Eventually.TrueAsync(async () => (managed = await SecretAsync(cluster, "managed-backup")) is not null, "it is issued");
        managed!.ShouldBeUsableAs("colo-backup");
        managed.DnsNames.ShouldBe(["colo-backup"]);
        managed.AuthorityPem.ShouldBe(await cluster.SecretAsync("colo-operator-managed-ca", "tls.crt"));

        // No pod runs here, so the Service has no endpoint.
        string request = BackupCatalog.Request("offsite", after: null).ToJsonString();
        string name = (await cluster.Admin.RunWithInputAsync(request, "create", "-n", ColoChart.Namespace, "-f", "-", "-o", "name"))
            .EnsureSuccess().Trim();
        JsonNode? answer = null;
        await Eventually.TrueAsync(
            async () => (answer = (await cluster.Admin.JsonAsync("get", name, "-n", ColoChart.Namespace))["binaryData"]) is not null,
            "the operator answers");
        BackupCatalog.Decode(Convert.FromBase64String((string)answer![BackupCatalog.AnswerKey]!)).Error!
            .ShouldContain("the Service colo-operator-backup-offsite has no ready pod");

        (await cluster.InstallAsync("upgrade", "--reuse-values")).EnsureSuccess();
        (await SecretAsync(cluster, "managed-backup")).ShouldBe(managed);
    }

    private static async Task<TlsSecret?> SecretAsync(InstalledChart cluster, string role)
    {
        JsonNode secret = await cluster.Admin.JsonAsync("get", "secret", $"colo-operator-{role}-tls", "-n", ColoChart.Namespace);
        return secret["data"]!["tls.crt"] is null ? null : TlsSecret.Of(secret);
    }
}
