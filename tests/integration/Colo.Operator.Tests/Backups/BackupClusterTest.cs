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
public abstract class BackupClusterTest(KubeApiServerFixture kube) : ClusterTest(kube)
{
    protected const string Target = "offsite";
    protected const string Password = "first-secret-of-the-test";
    protected const int DataBytes = 8 << 20;

    private readonly int backupPort = LoopbackPort.FindFree();
    private RunningTool? backup;

    protected override IReadOnlyList<string> Letters => [];

    protected virtual IReadOnlyList<string> MoreBackupArguments => [];

    protected virtual IReadOnlyList<string> MoreOperatorArguments => [];

    private protected MortalOperator Operator { get; private set; } = null!;

    protected TestAuthority Authority { get; } = new("cluster-ca");

    protected int MetricsPort { get; } = LoopbackPort.FindFree();

    protected int RestorePort { get; } = LoopbackPort.FindFree();

    protected string BackupLog => $"{backup?.Output}{backup?.Error}";

    protected string Tenant => Cluster.Namespace + "-tenant";

    /// <summary>A file that gets the same writes as the volume.</summary>
    protected string Expected => Cluster.File("expected.raw");

    public override async ValueTask InitializeAsync()
    {
        await base.InitializeAsync();
        await Cluster.Server.CreateAsync("/api/v1/namespaces", Tenant);
        await File.WriteAllTextAsync(Cluster.File("password"), Password);
        await StartBackupAsync(CertificateNames.Backup);
        await AddNodeAsync("a");
        await AddNodeAsync("b");
        await InstallAsync();
        Operator = await HostOperatorAsync(await OperatorArgumentsAsync());
        await ProtectedVolumeAsync();
        await File.WriteAllBytesAsync(Cluster.File("random"), RandomNumberGenerator.GetBytes(DataBytes));
        await File.WriteAllBytesAsync(Expected, new byte[16 << 20]);
        await WriteAsync($"write -s {Cluster.File("random")} 1M {DataBytes}");
    }

    public override async ValueTask DisposeAsync()
    {
        await StopBackupAsync();
        await base.DisposeAsync();
        Authority.Dispose();
        GC.SuppressFinalize(this);
    }

    protected async Task<string[]> OperatorArgumentsAsync() =>
    [
        $"--tls-directory={await CertificateAsync(TestAuthority.OperatorName)}", $"--backup-target={Target}=127.0.0.1:{backupPort}",
        $"--watch-namespaces={Cluster.Namespace},{Tenant}", $"--metrics-listen=127.0.0.1:{MetricsPort}", .. MoreOperatorArguments,
    ];

    /// <summary>Runs before the operator starts.</summary>
    protected virtual Task InstallAsync() => Task.CompletedTask;

    protected async Task<AgentUnderTest> AddNodeAsync(string letter, params IReadOnlyList<string> more)
    {
        string tls = await CertificateAsync($"{Cluster.Node(letter)}.colo-agent");
        return await Cluster.HostNodeAsync(
            Hosted.Agent, letter, ["--tls-directory", tls, "--tls-node-names-required", "true", "--source-allow", "127.0.0.1/32", .. more]);
    }

    protected async Task<string> CertificateAsync(string name)
    {
        string directory = Cluster.File($"tls-{Guid.NewGuid():N}");
        await Authority.MountAsync(directory, name);
        return directory;
    }

    protected async Task StartBackupAsync(string certificateName)
    {
        await StopBackupAsync();
        backup = RunningTool.Start(
            Built.Program("Colo.Backup", "colo-backup"),
            [
                $"--directory={Directory.CreateDirectory(Cluster.File("target")).FullName}", $"--password-file={Cluster.File("password")}",
                $"--grpc-listen=127.0.0.1:{backupPort}", $"--nbd-listen=127.0.0.1:{RestorePort}",
                $"--tls-directory={await CertificateAsync(certificateName)}", .. MoreBackupArguments,
            ]);
    }

    private async Task StopBackupAsync()
    {
        if (backup is not null)
        {
            Say($"---- colo-backup\n{BackupLog}");
            await backup.DisposeAsync();
        }
    }

    protected async Task<ToolResult> ColoAsync(params string[] arguments)
    {
        ToolResult result = await Tool.RunAsync(
            Built.Program("Colo.Cli", "coloctl"), [.. arguments, "--kubeconfig", Cluster.Server.AdminKubeconfig, "-n", Cluster.Namespace]);
        Say($"$ {string.Join(' ', arguments)}\n{result.Output}{result.Error}");
        return result;
    }

    protected async Task WriteAsync(string command)
    {
        foreach (string disk in new[] { Expected, (await Cluster.StatusAsync("v", "endpoint.uri"))! })
        {
            (await Tool.RunAsync("qemu-io", "-f", "raw", "-c", command, "-c", "flush", disk)).EnsureSuccess();
        }
    }

    protected async Task ShouldHoldExpectedAsync(string volume)
    {
        await Cluster.PhaseAsync(volume, "Protected");
        string uri = (await Cluster.StatusAsync(volume, "endpoint.uri"))!;
        (await Tool.RunAsync("qemu-img", "compare", "-f", "raw", "-F", "raw", Expected, uri)).EnsureSuccess();
    }

    protected Task CreateAsync(string name, string spec, string? inNamespace = null) => Cluster.Admin.ApplyAsync(
        $$"""
        apiVersion: colo.dev/v1alpha1
        kind: ReplicatedVolumeSnapshot
        metadata: {name: {{name}}, namespace: {{inNamespace ?? Cluster.Namespace}}}
        spec: { {{spec}} }
        """);

    protected async Task<BackupStatus> BackUpAsync(string name)
    {
        await CreateAsync(name, $"volume: v, backupTarget: {Target}");
        return (await StatusAsync(name, status => status.Phase == SnapshotPhase.Ready)).Backup.ShouldNotBeNull();
    }

    protected async Task<SnapshotStatus> StatusAsync(string name, Predicate<SnapshotStatus> isWanted, string? inNamespace = null)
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

    protected Task<string> LeaveBackupAsync(string name) =>
        Cluster.Admin.OutputAsync("annotate", "replicatedvolumesnapshots", name, "-n", Cluster.Namespace, "colo.dev/keep-backup=true");

    protected async Task DeleteAsync(string name, string? inNamespace = null)
    {
        (await Cluster.Server.SendAsync(HttpMethod.Delete, PathOf(name, inNamespace))).IsSuccess.ShouldBeTrue();
        await GoneAsync(name, inNamespace);
    }

    protected Task GoneAsync(string name, string? inNamespace = null) => Eventually.TrueAsync(
        async () => (await Cluster.Server.SendAsync(HttpMethod.Get, PathOf(name, inNamespace))).Code == HttpStatusCode.NotFound,
        $"{name} is gone");

    protected string PathOf(string name, string? inNamespace = null) =>
        $"/apis/colo.dev/v1alpha1/namespaces/{inNamespace ?? Cluster.Namespace}/replicatedvolumesnapshots/{name}";

    protected Task<CatalogPage> ListAsync(string target) => AskAsync(BackupCatalog.Request(target, after: null));

    protected async Task<CatalogPage> AskAsync(JsonObject map)
    {
        string maps = $"/api/v1/namespaces/{Cluster.Namespace}/configmaps";
        JsonNode request = (await Cluster.Server.SendAsync(HttpMethod.Post, maps, map)).Body;
        string path = $"{maps}/{request["metadata"]!["name"]}";
        JsonNode? page = null;
        await Eventually.TrueAsync(
            async () => (page = (await Cluster.Server.SendAsync(HttpMethod.Get, path)).Body["binaryData"]) is not null,
            "the operator lists the target");
        return BackupCatalog.Decode(Convert.FromBase64String((string)page![BackupCatalog.AnswerKey]!));
    }

    /// <summary>Destroys one block in the middle of the first backup's data.</summary>
    protected void DamagePack()
    {
        using FileStream file =
            new DirectoryInfo(Cluster.File("target")).GetFiles("*", SearchOption.AllDirectories).MaxBy(pack => pack.Length)!.OpenWrite();
        file.Position = DataBytes / 2;
        file.Write(new byte[64]);
    }

    protected string Labels => $"namespace=\"{Cluster.Namespace}\",volume=\"v\",target=\"{Target}\"";

    protected async Task MetricAsync(string line)
    {
        using HttpClient http = new();
        await Eventually.TrueAsync(
            async () => (await http.GetStringAsync($"http://127.0.0.1:{MetricsPort}/metrics")).Split('\n').Contains(line), line);
    }
}
