using Colo.Testing;
using Colo.Testing.Local;

namespace Colo.Backup.Tests;

/// <summary>A real S3 server on the loopback interface, with one bucket.</summary>
public sealed class SeaweedFs : IAsyncLifetime
{
    public const string Bucket = "backups";
    public const string AccessKey = "writer-key", ReadOnlyAccessKey = "reader-key", SecretKey = "very/secret+key";

    private readonly TempDirectory data = new();
    private RunningTool? server;

    public int Port { get; } = LoopbackPort.FindFree();

    /// <summary>More options of `weed server`.</summary>
    public string[] Arguments { get; init; } = [];

    public async ValueTask InitializeAsync()
    {
        string weed = (await Tool.RunAsync(Path.Combine(Built.Repository, "eng/conda-tool.sh"), ["weed"], TimeSpan.FromMinutes(10)))
            .EnsureSuccess().Trim();
        await File.WriteAllTextAsync(data.File("s3.json"), $$"""
            {"identities": [
              {"name": "writer", "credentials": [{"accessKey": "{{AccessKey}}", "secretKey": "{{SecretKey}}"}], "actions": ["Admin"]},
              {"name": "reader", "credentials": [{"accessKey": "{{ReadOnlyAccessKey}}", "secretKey": "{{SecretKey}}"}],
                  "actions": ["Read", "List"]}]}
            """);
        string[] ports =
            ["master.port", "master.port.grpc", "volume.port", "volume.port.grpc", "filer.port", "filer.port.grpc", "s3.port.grpc"];
        server = RunningTool.Start(weed,
        [
            $"-logdir={data.Path}", "server", $"-dir={data.Path}", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false",
            "-master.electionTimeout=500ms", "-master.volumeSizeLimitMB=256", "-volume.max=100",
            "-s3", $"-s3.port={Port}", "-s3.port.iceberg=0", $"-s3.config={data.File("s3.json")}",
            $"-filer.localSocket={data.File("filer")}", $"-s3.localSocket={data.File("s3")}",
            .. ports.Select(port => $"-{port}={LoopbackPort.FindFree()}"), .. Arguments,
        ]);
        await Eventually.TrueAsync(
            () => server.Process.HasExited ? throw new InvalidOperationException(server.Error) : TryPutAsync(Bucket),
            "the bucket is created");
        await Eventually.TrueAsync(() => TryPutAsync(Bucket + "/probe"), "SeaweedFS stores objects");
    }

    public async ValueTask DisposeAsync()
    {
        await (server?.DisposeAsync() ?? default);
        data.Dispose();
    }

    private async Task<bool> TryPutAsync(string path) => (await Tool.RunAsync(
        "curl", "--fail", "--silent", "--noproxy", "*", "--max-time", "20", "--aws-sigv4", "aws:amz:us-east-1:s3",
        "--user", $"{AccessKey}:{SecretKey}",
        "--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "--request", "PUT", "--data", path == Bucket ? "" : "x",
        "--header", "Content-Type: text/plain", $"http://127.0.0.1:{Port}/{path}")).ExitCode == 0;
}
