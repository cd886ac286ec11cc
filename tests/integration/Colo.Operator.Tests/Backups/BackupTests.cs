using System.Net;
using System.Security.Cryptography;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Operator.Tests.Kit;
using Colo.Testing;
using Colo.Testing.Kube;
using Colo.Testing.Local;
using Colo.Testing.Tls;

namespace Colo.Operator.Tests.Backups;

/// <summary>Real agents, the operator and a real colo-backup with a directory, all with mutual TLS.</summary>
public sealed class BackupTests(KubeApiServerFixture kube) : ClusterTest(kube)
{
    private const string Target = "offsite";
    private const string Password = "first-secret-of-the-test";
    private const int DataBytes = 8 << 20;

    private readonly TestAuthority authority = new("cluster-ca");
    private readonly int backupPort = LoopbackPort.FindFree();
    private readonly int metricsPort = LoopbackPort.FindFree();
    private RunningTool? backup;

    protected override IReadOnlyList<string> Letters => [];

    private string Tenant => Cluster.Namespace + "-tenant";

    /// <summary>A file that gets the same writes as the volume.</summary>
    private string Expected => Cluster.File("expected.raw");

    public override async ValueTask InitializeAsync()
    {
        await base.InitializeAsync();
        await Cluster.Server.CreateAsync("/api/v1/namespaces", Tenant);
        await File.WriteAllTextAsync(Cluster.File("password"), Password);
        await StartBackupAsync(CertificateNames.Backup);
        foreach (string letter in new[] { "a", "b" })
        {
            string tls = await CertificateAsync($"{Cluster.Node(letter)}.colo-agent");
            await Cluster.HostNodeAsync(Hosted.Agent, letter, "--tls-directory", tls, "--tls-node-names-required", "true");
        }

        await HostOperatorAsync(
            $"--tls-directory={await CertificateAsync(TestAuthority.OperatorName)}", $"--backup-target={Target}=127.0.0.1:{backupPort}",
            $"--watch-namespaces={Cluster.Namespace},{Tenant}", $"--metrics-listen=127.0.0.1:{metricsPort}");
        await ProtectedVolumeAsync();
        await File.WriteAllBytesAsync(Cluster.File("random"), RandomNumberGenerator.GetBytes(DataBytes));
        await File.WriteAllBytesAsync(Expected, new byte[16 << 20]);
        await WriteAsync($"write -s {Cluster.File("random")} 1M {DataBytes}");
    }

    [Fact]
    public async Task A_second_backup_stores_only_the_change_and_restores_after_its_namespace_and_volume_are_deleted()
    {
        await Cluster.AnnotateAsync("v", $"colo.dev/claim={Tenant}/db");
        BackupStatus full = await BackUpAsync("first");
        await WriteAsync("write -P 7 2M 64k");
        BackupStatus incremental = await BackUpAsync("second");

        full.Reference.ShouldStartWith($"{Cluster.Namespace}/{(await Cluster.VolumeAsync("v"))["metadata"]!["uid"]}/");
        full.StoredBytes.ShouldBeGreaterThan(DataBytes);
        incremental.StoredBytes.ShouldBeInRange(1, DataBytes / 8);
        await MetricAsync($$"""colo_backup_stored_bytes{{{Labels}}} {{incremental.StoredBytes}}""");

        await DeleteAsync("first");
        await Cluster.Admin.OutputAsync("delete", "namespace", Tenant, "--wait=false");
        await DeleteAsync("second");
        await Cluster.Admin.OutputAsync("delete", "rvol", "v", "-n", Cluster.Namespace);

        CatalogEntry entry = (await ListAsync(Target)).Entries.ShouldHaveSingleItem();
        (entry.Reference, entry.Snapshot, entry.Claim, entry.SizeBytes)
            .ShouldBe((incremental.Reference!, "second", $"{Tenant}/db", 16L << 20));
        await CreateAsync("imported", $"backupTarget: {Target}, backup: {entry.Reference}");
        (await StatusAsync("imported", status => status.Phase == SnapshotPhase.Ready)).Size.ShouldBe(new ByteQuantity(16 << 20));
        await Cluster.CreateVolumeAsync("restored", "size: 16Mi, source: {snapshot: imported}");
        await Cluster.PhaseAsync("restored", "Protected");
        string uri = (await Cluster.StatusAsync("restored", "endpoint.uri"))!;
        (await Tool.RunAsync("qemu-img", "compare", "-f", "raw", "-F", "raw", Expected, uri)).EnsureSuccess();

        await DeleteAsync("imported");
        (await ListAsync(Target)).Entries.ShouldBe([entry]);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_wrong_password_is_reported_without_the_secret_and_the_upload_resumes()
    {
        const string Wrong = "second-secret-of-the-test";
        await BackUpAsync("first");
        await File.WriteAllTextAsync(Cluster.File("password"), Wrong);

        await CreateAsync("second", $"volume: v, backupTarget: {Target}");

        SnapshotStatus failed = await StatusAsync("second", status => status.Backup?.Reason == "WrongPassword");
        failed.Conditions.ShouldContain(condition => condition.Type == "Ready" && condition.Status == "False");
        await MetricAsync($$"""colo_backup_failing{{{Labels}},reason="WrongPassword"} 1""");
        string refusal = (await ListAsync(Target)).Error.ShouldNotBeNull();
        refusal.ShouldStartWith("WrongPassword");
        await WriteAsync("write -P 7 2M 64k");
        (await Cluster.StatusAsync("v", "phase")).ShouldBe("Protected");
        string objects = await Cluster.Admin.OutputAsync("get", "replicatedvolumesnapshots,events", "-n", Cluster.Namespace, "-o", "yaml");
        (objects + refusal + backup!.Output + backup.Error).ShouldNotContain("secret-of-the-test");

        await File.WriteAllTextAsync(Cluster.File("password"), Password);
        (await StatusAsync("second", status => status.Phase == SnapshotPhase.Ready)).Backup!.Reason.ShouldBeNull();
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_restore_from_a_damaged_pack_names_the_cause_and_serves_no_disk()
    {
        string reference = (await BackUpAsync("first")).Reference!;
        FileInfo pack = new DirectoryInfo(Cluster.File("target")).GetFiles("*", SearchOption.AllDirectories).MaxBy(file => file.Length)!;
        using (FileStream file = pack.OpenWrite())
        {
            file.Position = DataBytes / 2;
            file.Write(new byte[64]);
        }

        await CreateAsync("imported", $"backupTarget: {Target}, backup: {reference}");
        await Cluster.CreateVolumeAsync("restored", "size: 16Mi, source: {snapshot: imported}");

        await Eventually.TrueAsync(
            async () => (await Cluster.StatusAsync("restored", "fill.message"))?.Contains("Damaged", StringComparison.Ordinal) == true,
            "the status names the damage");
        (await Cluster.ConditionAsync("restored", "Ready")).ShouldBe("False");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_tenant_cannot_name_the_backup_of_another_namespace()
    {
        string reference = (await BackUpAsync("first")).Reference!;

        await CreateAsync("foreign", $"backupTarget: {Target}, backup: {reference}", Tenant);

        SnapshotStatus refused = await StatusAsync("foreign", status => status.Backup?.Reason == "OtherNamespace", Tenant);
        (refused.Backup!.Reference, refused.Size).ShouldBe((null, null));
        await Cluster.Admin.OutputAsync("delete", "replicatedvolumesnapshots", "foreign", "-n", Tenant);
        (await ListAsync(Target)).Entries.ShouldHaveSingleItem().Reference.ShouldBe(reference);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_target_that_is_unknown_or_has_the_certificate_of_an_agent_is_named_and_a_deletion_says_what_to_do()
    {
        await CreateAsync("typo", "volume: v, backupTarget: ofsite");
        (await StatusAsync("typo", status => status.Backup?.Reason == "UnknownTarget")).Backup!.Message!.ShouldContain($"or use {Target}");
        (await ListAsync("ofsite")).Error.ShouldStartWith("UnknownTarget");
        await DeleteAsync("typo");

        await BackUpAsync("first");
        await StartBackupAsync($"{Cluster.Node("a")}.colo-agent");
        await CreateAsync("second", $"volume: v, backupTarget: {Target}");
        await StatusAsync("second", now => now.Backup?.Message?.Contains("must be for colo-backup", StringComparison.Ordinal) == true);

        await Cluster.Admin.OutputAsync("delete", "replicatedvolumesnapshots", "first", "-n", Cluster.Namespace, "--wait=false");
        await Cluster.EventAsync("first", "BackupNotDeleted");
        await LeaveBackupAsync("first");
        await GoneAsync("first");
    }

    public override async ValueTask DisposeAsync()
    {
        await StopBackupAsync();
        await base.DisposeAsync();
        authority.Dispose();
        GC.SuppressFinalize(this);
    }

    private string Labels => $"namespace=\"{Cluster.Namespace}\",volume=\"v\",target=\"{Target}\"";

    private async Task<string> CertificateAsync(string name)
    {
        string directory = Cluster.File($"tls-{Guid.NewGuid():N}");
        await authority.MountAsync(directory, name);
        return directory;
    }

    private async Task StartBackupAsync(string certificateName)
    {
        await StopBackupAsync();
        backup = RunningTool.Start(
            Built.Program("Colo.Backup", "colo-backup"),
            [
                $"--directory={Directory.CreateDirectory(Cluster.File("target")).FullName}", $"--password-file={Cluster.File("password")}",
                $"--grpc-listen=127.0.0.1:{backupPort}", $"--nbd-listen=127.0.0.1:{LoopbackPort.FindFree()}",
                $"--tls-directory={await CertificateAsync(certificateName)}",
            ]);
    }

    private async Task StopBackupAsync()
    {
        if (backup is not null)
        {
            Say($"---- colo-backup\n{backup.Output}{backup.Error}");
            await backup.DisposeAsync();
        }
    }

    private async Task WriteAsync(string command)
    {
        foreach (string disk in new[] { Expected, (await Cluster.StatusAsync("v", "endpoint.uri"))! })
        {
            (await Tool.RunAsync("qemu-io", "-f", "raw", "-c", command, "-c", "flush", disk)).EnsureSuccess();
        }
    }

    private Task CreateAsync(string name, string spec, string? inNamespace = null) => Cluster.Admin.ApplyAsync(
        $$"""
        apiVersion: colo.dev/v1alpha1
        kind: ReplicatedVolumeSnapshot
        metadata: {name: {{name}}, namespace: {{inNamespace ?? Cluster.Namespace}}}
        spec: { {{spec}} }
        """);

    private async Task<BackupStatus> BackUpAsync(string name)
    {
        await CreateAsync(name, $"volume: v, backupTarget: {Target}");
        return (await StatusAsync(name, status => status.Phase == SnapshotPhase.Ready)).Backup.ShouldNotBeNull();
    }

    private async Task<SnapshotStatus> StatusAsync(string name, Predicate<SnapshotStatus> isWanted, string? inNamespace = null)
    {
        JsonNode? seen = null;
        SnapshotStatus? status = null;
        try
        {
            await Eventually.TrueAsync(
                async () => (seen = (await Cluster.Server.SendAsync(HttpMethod.Get, PathOf(name, inNamespace))).Body["status"]) is not null
                    && isWanted(status = VolumeDocument.FromJson<SnapshotStatus>(seen.ToJsonString())),
                $"{name} has the wanted status");
            return status!;
        }
        catch (TimeoutException e)
        {
            throw new TimeoutException($"{e.Message}\n{seen}", e);
        }
    }

    private Task<string> LeaveBackupAsync(string name) =>
        Cluster.Admin.OutputAsync("annotate", "replicatedvolumesnapshots", name, "-n", Cluster.Namespace, "colo.dev/keep-backup=true");

    private async Task DeleteAsync(string name)
    {
        (await Cluster.Server.SendAsync(HttpMethod.Delete, PathOf(name))).IsSuccess.ShouldBeTrue();
        await GoneAsync(name);
    }

    private Task GoneAsync(string name) => Eventually.TrueAsync(
        async () => (await Cluster.Server.SendAsync(HttpMethod.Get, PathOf(name))).Code == HttpStatusCode.NotFound, $"{name} is gone");

    private string PathOf(string name, string? inNamespace = null) =>
        $"/apis/colo.dev/v1alpha1/namespaces/{inNamespace ?? Cluster.Namespace}/replicatedvolumesnapshots/{name}";

    private async Task<CatalogPage> ListAsync(string target)
    {
        string maps = $"/api/v1/namespaces/{Cluster.Namespace}/configmaps";
        JsonNode request = (await Cluster.Server.SendAsync(HttpMethod.Post, maps, BackupCatalog.Request(target, after: null))).Body;
        string path = $"{maps}/{request["metadata"]!["name"]}";
        JsonNode? page = null;
        await Eventually.TrueAsync(
            async () => (page = (await Cluster.Server.SendAsync(HttpMethod.Get, path)).Body["binaryData"]) is not null,
            "the operator lists the target");
        return BackupCatalog.Decode(Convert.FromBase64String((string)page![BackupCatalog.AnswerKey]!));
    }

    private async Task MetricAsync(string line)
    {
        using HttpClient http = new();
        await Eventually.TrueAsync(
            async () => (await http.GetStringAsync($"http://127.0.0.1:{metricsPort}/metrics")).Split('\n').Contains(line), line);
    }
}
