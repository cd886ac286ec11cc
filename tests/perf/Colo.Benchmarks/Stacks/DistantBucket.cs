using System.Security.Cryptography.X509Certificates;
using Colo.Backup.Tests;
using Colo.Testing;
using Colo.Testing.Tls;

namespace Colo.Benchmarks.Stacks;

/// <summary>A bucket of SeaweedFS, over TLS and with latency.</summary>
internal sealed class DistantBucket : IAsyncDisposable
{
    private readonly TempDirectory files = new();
    private readonly SeaweedFs store;
    private readonly DelayingProxy link;

    public DistantBucket(TimeSpan roundTrip)
    {
        using TestAuthority authority = new("store");
        using X509Certificate2 certificate = authority.Issue("localhost");
        File.WriteAllText(files.File("ca"), authority.Pem);
        File.WriteAllText(files.File("crt"), certificate.ExportCertificatePem());
        File.WriteAllText(files.File("key"), certificate.GetECDsaPrivateKey()!.ExportPkcs8PrivateKeyPem());
        File.WriteAllText(files.File("access"), SeaweedFs.AccessKey);
        File.WriteAllText(files.File("secret"), SeaweedFs.SecretKey);
        int port = LoopbackPort.FindFree();
        store = new()
        {
            Arguments =
            [
                $"-s3.port.https={port}", $"-s3.cert.file={files.File("crt")}", $"-s3.key.file={files.File("key")}",
                "-master.volumeSizeLimitMB=30000",
            ],
        };
        link = new(port, roundTrip);
        Description = $"SeaweedFS over TLS with a round trip of {roundTrip.TotalMilliseconds} ms";
    }

    public static Dictionary<string, string> ResticKeys => new(StringComparer.Ordinal)
    {
        ["AWS_ACCESS_KEY_ID"] = SeaweedFs.AccessKey,
        ["AWS_SECRET_ACCESS_KEY"] = SeaweedFs.SecretKey,
    };

    public string Description { get; }

    public double BitsPerSecond { get => link.BitsPerSecond; set => link.BitsPerSecond = value; }

    public string[] Arguments =>
    [
        "--s3-endpoint", Url, "--s3-bucket", SeaweedFs.Bucket, "--s3-prefix", "ours", "--s3-ca-file", files.File("ca"),
        "--s3-access-key-file", files.File("access"), "--s3-secret-key-file", files.File("secret"),
    ];

    public string[] ResticArguments => ["--repo", $"s3:{Url}/{SeaweedFs.Bucket}/stock", "--cacert", files.File("ca")];

    private string Url => $"https://localhost:{link.Port}";

    public async Task StartAsync() => await store.InitializeAsync();

    public async ValueTask DisposeAsync()
    {
        await link.DisposeAsync();
        await store.DisposeAsync();
        files.Dispose();
    }
}
