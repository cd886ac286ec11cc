using System.Collections.Concurrent;
using System.Net;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using System.Text.Json;
using System.Text.RegularExpressions;
using Colo.Nbd.Client;
using Colo.Nbd.Server;
using Colo.Testing;
using Colo.Testing.Kube;
using Colo.Testing.Local;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Http;

namespace Colo.Operator.Tests.Backups;

/// <summary>Node c and colo-backup advertise the test's own NBD server, which learns the tickets of their readers.</summary>
public sealed partial class SecretTests(KubeApiServerFixture kube) : BackupClusterTest(kube)
{
    private const string WrongPassword = "wrong pass/wörd+\"1\"", ImageToken = "image/token+of=the<test>";
    private const string AccessKey = "ACCESS/KEY+OF=THE-TEST", SecretKey = "secret/key+of=the-test";

    private readonly int recorderPort = LoopbackPort.FindFree(), bucketBackupPort = LoopbackPort.FindFree();
    private readonly Recorder recorder = new();
    private NbdServer? server;

    protected override IReadOnlyList<string> MoreBackupArguments => [$"--nbd-advertise=127.0.0.1:{recorderPort}"];

    protected override IReadOnlyList<string> MoreOperatorArguments => [$"--backup-target=bucket=127.0.0.1:{bucketBackupPort}"];

    private X509Certificate2Collection Trusted => [X509Certificate2.CreateFromPem(Authority.Pem)];

    [GeneratedRegex("[0-9a-f]{32}", RegexOptions.None, 1000)]
    private static partial Regex Ticket { get; }

    public override async ValueTask InitializeAsync()
    {
        await base.InitializeAsync();
        X509Certificate2 certificate = Authority.Issue(NameOf("c"), more: "colo-backup");
        server = new(
            new()
            {
                Listeners = [new NbdListener.Tcp(new(IPAddress.Loopback, recorderPort))],
                Tls = new() { Mode = NbdTlsMode.Required, Certificate = () => certificate, ClientAuthorities = () => Trusted },
            },
            recorder);
        await server.StartAsync();
        await AddNodeAsync("c", "--replication-advertise", $"127.0.0.1:{recorderPort}");
        await Cluster.CreateVolumeAsync("far", OnlyOn("c"));
        await CreateAsync("imported", $"backupTarget: {Target}, backup: {(await BackUpAsync("first")).Reference}");
        await CreateAsync("far", $"volume: far, backupTarget: {Target}");
        await Cluster.CreateVolumeAsync("from-backup", OnlyOn("a") + ", source: {snapshot: imported}");
        await Cluster.CreateVolumeAsync("from-node", OnlyOn("a") + ", source: {snapshot: far}");
        await StatusAsync("far", status => status.Backup?.Message?.Contains(Recorder.Refusal, StringComparison.Ordinal) == true);
        await FillSaysAsync("from-backup", Recorder.Refusal);
        await FillSaysAsync("from-node", Recorder.Refusal);
    }

    /// <summary>Both claims share one cluster, which is most of their cost.</summary>
    [Fact]
    public async Task No_status_Event_log_or_report_shows_a_secret_and_a_ticket_serves_only_its_reader()
    {
        await using WebApplication store = await StartQuotingStoreAsync();
        await using RunningTool bucketBackup = await StartBucketBackupAsync(store.Urls.Single());
        await FailImageAsync();
        await CreateAsync("denied", "volume: v, backupTarget: bucket");
        await File.WriteAllTextAsync(Cluster.File("password"), WrongPassword);
        await CreateAsync("locked", $"volume: v, backupTarget: {Target}");
        await StatusAsync("locked", status => status.Backup?.Reason == "WrongPassword");
        await StatusAsync("denied", status => status.Backup?.Reason == "AccessDenied");

        // An agent logs the names that it does not know.
        string asked = recorder.Asked.Keys.First(one => one.Export.StartsWith("snapshot/", StringComparison.Ordinal)).Export;
        (await OpensAsync(Cluster["c"].ReplicationAddress, asked + "/changes/none", NameOf("a"))).ShouldBeFalse();

        Dictionary<string, string> places = new(StringComparer.Ordinal)
        {
            ["objects"] = await Cluster.Admin.OutputAsync(
                "get", "replicatedvolumes,replicatedvolumesnapshots,events", "-n", Cluster.Namespace, "-o", "json"),
            ["catalogs"] = $"{(await ListAsync(Target)).Error} {(await ListAsync("bucket")).Error}",
            ["report"] = await ReportAsync(),
            ["operator's log"] = OperatorLogs,
            ["agents' logs"] = string.Concat(Cluster.Agents.Values.Select(agent => agent.Log)),
            ["colo-backup's logs"] = BackupLog + bucketBackup.Output + bucketBackup.Error,
        };
        string[] secrets =
        [
            Password, WrongPassword, AccessKey, SecretKey, ImageToken,
            .. recorder.Asked.Keys.SelectMany(one => new[] { one.Export, Ticket.Match(one.Export).Value }),
            .. Directory.GetFiles(Cluster.File(""), "tls.key", SearchOption.AllDirectories).Select(key => File.ReadAllLines(key)[1]),
        ];

        places["report"].ShouldContain("from-backup");
        IEnumerable<string> leaks =
            from place in places
            from secret in secrets
            from form in FormsOf(secret)
            where place.Value.Contains(form, StringComparison.OrdinalIgnoreCase)
            select $"{place.Key}: {form}";
        List<string> misuses = await ReplayTicketsAsync();
        misuses.ShouldSatisfyAllConditions(() => leaks.Distinct(StringComparer.Ordinal).ShouldBeEmpty(), () => misuses.ShouldBeEmpty());
    }

    public override async ValueTask DisposeAsync()
    {
        await (server?.DisposeAsync() ?? ValueTask.CompletedTask);
        await base.DisposeAsync();
    }

    private static string[] FormsOf(string secret) =>
    [
        secret, Uri.EscapeDataString(secret), JsonEncodedText.Encode(secret).Value, Convert.ToHexString(Encoding.UTF8.GetBytes(secret)),
        Convert.ToBase64String(Encoding.UTF8.GetBytes(secret)).TrimEnd('='), secret.Replace("\"", "\\\"", StringComparison.Ordinal),
    ];

    /// <summary>An S3 service that rejects each request, and quotes the keys.</summary>
    private static async Task<WebApplication> StartQuotingStoreAsync()
    {
        WebApplicationBuilder builder = WebApplication.CreateEmptyBuilder(new());
        builder.WebHost.UseKestrelCore().ConfigureKestrel(kestrel => kestrel.Listen(IPAddress.Loopback, 0));
        WebApplication store = builder.Build();
        store.Run(context =>
        {
            (context.Response.StatusCode, context.Response.ContentType) = (403, "application/xml");
            string keys = string.Join(' ', [.. FormsOf(AccessKey), .. FormsOf(SecretKey)]);
            return context.Response.WriteAsync($"<Error><Code>InvalidAccessKeyId</Code><Message>{keys}</Message></Error>");
        });
        await store.StartAsync();
        return store;
    }

    /// <summary>Presents each ticket to its real server with each certificate. Returns the wrong answers.</summary>
    private async Task<List<string>> ReplayTicketsAsync()
    {
        recorder.Asked.Keys.Select(one => (one.Reader, one.Export.Split('/')[0]))
            .ShouldBe([(NameOf("a"), "snapshot"), ("colo-backup", "snapshot"), (NameOf("a"), "backup")], ignoreOrder: true);
        List<string> wrong = [];
        foreach ((string reader, string export) in recorder.Asked.Keys)
        {
            string address =
                export.StartsWith("backup/", StringComparison.Ordinal) ? $"127.0.0.1:{RestorePort}" : Cluster["c"].ReplicationAddress;
            string stem = export.Split('@')[0];
            (string Client, string Name)[] attempts =
            [
                (NameOf("a"), export), (NameOf("b"), export), ("colo-backup", export),
                (NameOf("b"), stem), (NameOf("b"), $"{stem}@{Cluster.Node("b")}"),
            ];
            foreach ((string client, string name) in attempts)
            {
                if (await OpensAsync(address, name, client) != (client == reader))
                {
                    wrong.Add($"{client} with {name}, which was issued to {reader}");
                }
            }
        }

        return wrong;
    }

    private async Task<RunningTool> StartBucketBackupAsync(string endpoint)
    {
        await File.WriteAllTextAsync(Cluster.File("access"), AccessKey);
        await File.WriteAllTextAsync(Cluster.File("secret"), SecretKey);
        return RunningTool.Start(
            Built.Program("Colo.Backup", "colo-backup"),
            [
                "--s3-bucket=backups", $"--s3-endpoint={endpoint}", $"--password-file={Cluster.File("password")}",
                $"--s3-access-key-file={Cluster.File("access")}", $"--s3-secret-key-file={Cluster.File("secret")}",
                $"--grpc-listen=127.0.0.1:{bucketBackupPort}", $"--nbd-listen=127.0.0.1:{LoopbackPort.FindFree()}",
                $"--tls-directory={await CertificateAsync("colo-backup")}",
            ]);
    }

    private async Task FailImageAsync()
    {
        await using ImageServer images = new() { Requires = "Authorization: Bearer another" };
        await Cluster.Admin.ApplyAsync(
            $$"""
            apiVersion: v1
            kind: Secret
            metadata: {name: image, namespace: {{Cluster.Namespace}}}
            stringData: {server: "{{images.UrlOf("")}}", token: "{{ImageToken}}"}
            ---
            apiVersion: rbac.authorization.k8s.io/v1
            kind: Role
            metadata: {name: image, namespace: {{Cluster.Namespace}}}
            rules: [{apiGroups: [""], resources: [secrets], resourceNames: [image], verbs: [get]}]
            ---
            apiVersion: rbac.authorization.k8s.io/v1
            kind: RoleBinding
            metadata: {name: image, namespace: {{Cluster.Namespace}}}
            roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: image}
            subjects: [{kind: ServiceAccount, name: colo-operator, namespace: {{Cluster.Namespace}}}]
            """);
        await Cluster.CreateVolumeAsync("image", $"{OnlyOn("b")}, source: {{url: '{images.Add("image", [1])}', secretName: image}}");
        await FillSaysAsync("image", "401");
        images.Requests.ShouldContain(request => request.Contains(ImageToken, StringComparison.Ordinal));
    }

    private async Task<string> ReportAsync()
    {
        string archive = Cluster.File("report.tar.gz");
        (await Tool.RunAsync(
            Built.Program("Colo.Cli", "coloctl"),
            "report", "--kubeconfig", Cluster.Server.AdminKubeconfig, "--operator-namespace", Cluster.Namespace, "--file", archive))
            .EnsureSuccess();
        return (await Tool.RunAsync("tar", "-xzOf", archive)).EnsureSuccess();
    }

    private async Task<bool> OpensAsync(string address, string export, string client)
    {
        try
        {
            await using NbdClientDevice disk = await NbdClient.ConnectAsync(new NbdClientOptions
            {
                Endpoint = NbdEndpoint.Tcp("127.0.0.1", IPEndPoint.Parse(address).Port, export, useTls: true),
                Tls = new() { TrustedAuthorities = Trusted, ClientCertificate = Authority.Issue(client), ServerRefusal = _ => null },
            });
            return true;
        }
        catch (NbdClientException e) when (e.Message.Contains("the server rejected", StringComparison.Ordinal))
        {
            return false;
        }
    }

    private Task FillSaysAsync(string volume, string text) => Eventually.TrueAsync(
        async () => (await Cluster.StatusAsync(volume, "fill.message"))?.Contains(text, StringComparison.Ordinal) == true,
        $"the fill of {volume} says '{text}'");

    private string NameOf(string letter) => $"{Cluster.Node(letter)}.colo-agent";

    /// <summary>With primaryNode, the operator would choose another node while this one's agent starts.</summary>
    private string OnlyOn(string letter) =>
        $"size: 16Mi, replicas: 1, placement: {{nodeSelector: {{kubernetes.io/hostname: {Cluster.Node(letter)}}}}}";

    /// <summary>Refuses each name, and quotes it.</summary>
    private sealed class Recorder : INbdExportProvider
    {
        public const string Refusal = "the test refuses";

        public ConcurrentDictionary<(string Reader, string Export), bool> Asked { get; } = new();

        public ValueTask<IReadOnlyList<NbdExport>> ListAsync(NbdPeer peer, CancellationToken cancellationToken) => new([]);

        public ValueTask<NbdExportAnswer> FindAsync(string name, NbdPeer peer, CancellationToken cancellationToken)
        {
            Asked[(peer.Certificate!.GetNameInfo(X509NameType.DnsName, forIssuer: false), name)] = true;
            return new(NbdExportAnswer.Unknown($"{Refusal} {name}"));
        }
    }
}
