using System.Xml.Linq;
using Colo.Testing;

namespace Colo.Cluster.Lab;

/// <summary>An S3 bucket of SeaweedFS. It runs on the cluster's switch, so it survives the nodes and the control plane.</summary>
internal sealed class Bucket : IAsyncDisposable
{
    public const string Name = "backups";
    public const string Region = "us-east-1";
    public const string AccessKey = "scenario";
    public const string Endpoint = $"http://{Address}:8333";

    /// <summary>Must match tests/cluster/lib.sh.</summary>
    private const string Address = "10.88.0.1";

    private readonly TempDirectory directory = new();
    private RunningTool? server;

    public string SecretKey { get; } = Guid.NewGuid().ToString("N");

    public async Task StartAsync()
    {
        string identities = directory.File("s3.json");
        await File.WriteAllTextAsync(
            identities,
            $$"""
            {"identities": [{"name": "scenario", "actions": ["Admin", "Read", "List", "Write"],
              "credentials": [{"accessKey": "{{AccessKey}}", "secretKey": "{{SecretKey}}"}]}]}
            """);
        server = RunningTool.Start(
            await ClusterSettings.ToolAsync("weed"),
            [
                $"-logdir={directory.Path}", "server", $"-dir={directory.Path}", $"-ip={Address}", $"-ip.bind={Address}",
                "-master.telemetry=false", "-master.electionTimeout=500ms", "-master.volumeSizeLimitMB=256", "-volume.max=100",
                "-s3", "-s3.port.iceberg=0", $"-s3.config={identities}",
                $"-filer.localSocket={directory.File("filer")}", $"-s3.localSocket={directory.File("s3")}",
            ]);
        await Poll.UntilAsync("the bucket is created", () => PutAsync(Name, ""));

        // The first object waits for the volume server.
        await Poll.UntilAsync("the bucket takes objects", () => PutAsync($"{Name}/probe", "text"));
    }

    /// <summary>The store answers no request until the task has ended.</summary>
    public async Task HangDuringAsync(Func<Task> work)
    {
        await Tool.SignalAsync($"{server!.Pid}", "STOP");
        try
        {
            await work();
        }
        finally
        {
            await Tool.SignalAsync($"{server.Pid}", "CONT");
        }
    }

    /// <summary>Overwrites each file that holds data of a backup.</summary>
    public async Task DamageAsync()
    {
        XElement listing = XElement.Parse((await SendAsync($"{Name}?list-type=2")).EnsureSuccess());
        string[] packs =
            [.. listing.Descendants(listing.Name.Namespace + "Key").Select(key => key.Value).Where(key => key.Contains("/data/"))];
        packs.ShouldNotBeEmpty();
        foreach (string pack in packs)
        {
            (await PutAsync($"{Name}/{pack}", "rotten")).ShouldBeNull();
        }
    }

    public async ValueTask DisposeAsync()
    {
        await (server?.DisposeAsync() ?? ValueTask.CompletedTask);
        directory.Dispose();
    }

    private async Task<string?> PutAsync(string path, string content) =>
        await SendAsync(path, "--request", "PUT", "--header", "Content-Type: text/plain", "--data", content) is { ExitCode: not 0 } failed
            ? failed.Output + failed.Error + server!.Error
            : null;

    private Task<ToolResult> SendAsync(string path, params string[] options) => Tool.RunAsync(
        "curl",
        [
            "--silent", "--show-error", "--fail-with-body", "--noproxy", "*", "--aws-sigv4", $"aws:amz:{Region}:s3",
            "--user", $"{AccessKey}:{SecretKey}", "--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "--max-time", "20",
            .. options, $"{Endpoint}/{path}",
        ]);
}
