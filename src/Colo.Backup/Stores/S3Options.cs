using Colo.Hosting;

namespace Colo.Backup.Stores;

public sealed class S3Options
{
    [Option("NAME", "bucket that holds the backups. It must exist")]
    public string Bucket { get; init; } = "";

    [Option("PATH", "folder in the bucket")]
    public string Prefix { get; init; } = "";

    [Option("URL", "address of the S3 service, such as https://s3.example.com. By default, AWS")]
    public string Endpoint { get; init; } = "";

    [Option("NAME", "region of the bucket")]
    public string Region { get; init; } = "us-east-1";

    [Option("auto|true|false", "whether the bucket is part of the path instead of the host name. auto: with --s3-endpoint")]
    public string PathStyle { get; init; } = "auto";

    [Option("FILE", "CA certificates for verifying the endpoint (PEM). By default, those of the system")]
    public string CaFile { get; init; } = "";

    [Option("FILE", "file with the access key ID")]
    public string AccessKeyFile { get; init; } = "";

    [Option("FILE", "file with the secret access key")]
    public string SecretKeyFile { get; init; } = "";

    [Option("true|false", "instead of key files, search the environment, a web identity and the instance metadata service")]
    public bool AmbientCredentials { get; init; }

    internal bool UsesPathStyle => PathStyle == "auto" ? Endpoint.Length > 0 : PathStyle == "true";

    /// <summary>Empty, or it ends with a slash.</summary>
    internal string Folder => string.Concat(Prefix.Split('/', StringSplitOptions.RemoveEmptyEntries).Select(part => part + "/"));

    internal IEnumerable<string> Faults()
    {
        if (!Bucket.All(c => char.IsAsciiLetterOrDigit(c) || c is '-' or '.' or '_'))
        {
            yield return $"--s3-bucket: only the name of the bucket, not '{Bucket}'. A folder belongs into --s3-prefix";
        }

        if (Prefix.Split('/').Any(part => part is "." or "..") || Prefix.Any(char.IsControl))
        {
            yield return "--s3-prefix: a path without '.', '..' and control characters";
        }

        // The value is not quoted, because it may contain a password.
        if (Endpoint.Length > 0 && !(Uri.TryCreate(Endpoint, UriKind.Absolute, out Uri? url)
            && url is { Scheme: "http" or "https", PathAndQuery: "/", UserInfo: "", Fragment: "" }))
        {
            yield return "--s3-endpoint: https://HOST[:PORT] or http://HOST[:PORT], without a path or a user";
        }

        if (Region.Length == 0 || !Region.All(c => char.IsAsciiLetterOrDigit(c) || c is '-' or '_'))
        {
            yield return $"--s3-region: a name such as eu-central-1, not '{Region}'";
        }

        if (new[] { AccessKeyFile, SecretKeyFile }.Count(file => file.Length > 0) != (AmbientCredentials ? 0 : 2))
        {
            yield return "--s3-access-key-file, --s3-secret-key-file: both, or else --s3-ambient-credentials";
        }

        if (CaFile.Length > 0 && !File.Exists(CaFile))
        {
            yield return $"--s3-ca-file: no file at '{CaFile}'";
        }
    }
}
