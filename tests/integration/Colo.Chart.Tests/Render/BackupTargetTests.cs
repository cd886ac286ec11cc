using System.Text.Json.Nodes;
using Colo.Testing;
using Colo.Testing.Local;
using Colo.Testing.Tls;

namespace Colo.Chart.Tests.Render;

public sealed class BackupTargetTests
{
    public const string Offsite = "backup.targets.offsite.bucket=backups,backup.targets.offsite.secret=keys";

    [Fact]
    public async Task Only_an_unprivileged_pod_without_a_token_mounts_the_keys_and_it_has_a_certificate_of_its_own()
    {
        IReadOnlyList<Manifest> all = await ColoChart.TemplateAsync(ColoChart.Newest, "--set", Offsite);

        Manifest backup = all.Where(m => m.Content.ToJsonString().Contains("\"secretName\":\"keys\"", StringComparison.Ordinal))
            .ShouldHaveSingleItem();
        JsonNode pod = backup.Spec["template"]!["spec"]!;
        ((bool?)pod["automountServiceAccountToken"], (bool?)pod["securityContext"]!["runAsNonRoot"]).ShouldBe((false, true));
        backup.Container["securityContext"]!.ToJsonString()
            .ShouldBe("""{"allowPrivilegeEscalation":false,"readOnlyRootFilesystem":true,"capabilities":{"drop":["ALL"]}}""");
        all.ShouldContain(m => m.Id == $"Service/{backup.Name}");
        all.Single(m => m.Id == "Deployment/colo-operator").Arguments.ShouldContain($"--backup-target=offsite=service/{backup.Name}");
        all.Single(m => m.Id == "Deployment/colo-operator").Arguments.ShouldContain("--backup-tls-secret=colo-operator-managed-backup-tls");
        backup.Spec.ToJsonString().ShouldContain("\"secretName\":\"colo-operator-managed-backup-tls\"");
    }

    [Fact]
    public async Task The_program_starts_with_the_charts_arguments_and_is_ready_without_its_bucket()
    {
        const string Key = "backup.targets.offsite";
        string values = $"{Key}.endpoint=https://127.0.0.1:{LoopbackPort.FindFree()},{Key}.caConfigMap=ca,{Key}.pathStyle=true,"
            + $"{Key}.prefix=a/b,{Key}.region=eu,{Key}.sessionToken=true,{Key}.proxy=http://user@127.0.0.1:{LoopbackPort.FindFree()},"
            + $"{Key}.stsEndpoint=https://127.0.0.1:{LoopbackPort.FindFree()}";
        IReadOnlyList<Manifest> all = await ColoChart.TemplateAsync(ColoChart.Newest, "--set", $"{Offsite},{values}");
        using TempDirectory root = new();
        using TestAuthority authority = new("ca");
        await authority.MountAsync(root.File("tls"), "colo-backup");
        foreach ((string path, string text) in new[]
        {
            ("s3-ca/ca.crt", authority.Pem), ("target/password", "p"), ("target/accessKeyId", "a"), ("target/secretAccessKey", "s"),
        })
        {
            Directory.CreateDirectory(Path.GetDirectoryName(root.File(path))!);
            await File.WriteAllTextAsync(root.File(path), text);
        }

        Manifest backup = all.Single(m => m.Id == "Deployment/colo-operator-backup-offsite");
        foreach (string key in new[] { "sessionToken", "proxyPassword" })
        {
            backup.Arguments.ShouldContain(argument => argument.EndsWith($"=/etc/colo/target/{key}", StringComparison.Ordinal));
            backup.Spec.ToJsonString().ShouldContain($"\"path\":\"{key}\"");
        }

        string metrics = $"127.0.0.1:{LoopbackPort.FindFree()}";
        await using RunningTool program = RunningTool.Start(
            Built.Program("Colo.Backup", "colo-backup"),
            [
                .. backup.Arguments.Select(argument => argument.Replace("/etc/colo", root.Path, StringComparison.Ordinal)),
                "--grpc-listen=127.0.0.1:0", "--nbd-listen=127.0.0.1:0", $"--metrics-listen={metrics}",
            ]);

        foreach (string probe in new[] { "livenessProbe", "readinessProbe" })
        {
            string url = $"http://{metrics}{backup.Container[probe]!["httpGet"]!["path"]}";
            await Eventually.TrueAsync(
                async () => program.Process.HasExited
                    ? throw new InvalidOperationException(program.Output + program.Error)
                    : (await Tool.RunAsync("curl", "--fail", "--silent", "--noproxy", "*", url)).ExitCode == 0,
                probe);
        }
    }

    [Fact]
    public async Task A_password_in_the_address_of_a_proxy_is_refused_and_not_printed()
    {
        ToolResult refused = await ColoChart.TryTemplateAsync(
            ColoChart.Newest, "--set", $"{Offsite},backup.targets.offsite.proxy=http://user:sesame@proxy.example:3128");

        refused.Error.ShouldContain("proxyPassword");
        refused.Error.ShouldNotContain("sesame");
    }

    [Theory]
    [InlineData("tls.mode=certManager", "colo-operator-backup-tls", "Certificate")]
    [InlineData("tls.mode=managed", "colo-operator-managed-backup-tls", "Secret")]
    [InlineData("backup.tlsSecret=own", "own", null)]
    [InlineData("tls.mode=none", null, null)]
    public async Task The_pod_mounts_the_certificate_that_the_mode_provides(string value, string? secret, string? providedBy)
    {
        IReadOnlyList<Manifest> all = await ColoChart.TemplateAsync(ColoChart.Newest, "--set", $"{Offsite},{value}");

        Manifest backup = all.Single(m => m.Id == "Deployment/colo-operator-backup-offsite");
        JsonNode? volume = backup.Spec["template"]!["spec"]!["volumes"]!.AsArray().SingleOrDefault(v => (string?)v!["name"] == "tls");
        ((string?)volume?["secret"]!["secretName"]).ShouldBe(secret);
        backup.Arguments.Contains("--tls-directory=/etc/colo/tls").ShouldBe(secret is not null);
        all.Where(m => m.Name.EndsWith("backup-tls", StringComparison.Ordinal)).Select(m => m.Id)
            .ShouldBe(providedBy is null ? [] : [$"{providedBy}/{secret}"]);
    }

    [Theory]
    [InlineData("backup.targets.offsite.endpoint=https://key:secret@s3.example.com", "endpoint")]
    [InlineData("backup.targets.offsite.prefix=$(POD_IP)", "prefix")]
    [InlineData("backup.targets.other.bucket=backups", "secret")]
    [InlineData("backup.targets.Upper.bucket=backups,backup.targets.Upper.secret=keys", "Upper")]
    public async Task A_wrong_target_is_refused_by_name(string value, string named)
    {
        ToolResult refused = await ColoChart.TryTemplateAsync(ColoChart.Newest, "--set", $"{Offsite},{value}");

        refused.Error.ShouldContain("values don't meet the specifications of the schema");
        refused.Error.ShouldContain(named);
    }
}
