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

    [Option("FILE", "file with the session token, if the keys are temporary")]
    public string SessionTokenFile { get; init; } = "";

    [Option("true|false", "instead of key files, search the environment, a web identity and the instance metadata service")]
    public bool AmbientCredentials { get; init; }

    [Option("FILE", "token of a web identity, for --s3-ambient-credentials", PodVariable = "AWS_WEB_IDENTITY_TOKEN_FILE")]
    public string WebIdentityTokenFile { get; init; } = "";

    [Option("ARN", "role that the web identity assumes", PodVariable = "AWS_ROLE_ARN")]
    public string RoleArn { get; init; } = "";

    [Option("URL", "address of STS for the web identity. By default, AWS in the bucket's region", PodVariable = "AWS_ENDPOINT_URL_STS")]
    public string StsEndpoint { get; init; } = "";

    [Option("URL", "proxy for S3 and STS: http://[USER@]HOST:PORT. By default, HTTPS_PROXY, HTTP_PROXY and NO_PROXY apply")]
    public string Proxy { get; init; } = "";

    [Option("FILE", "file with the password of the proxy's user")]
    public string ProxyPasswordFile { get; init; } = "";

    [Option("DURATION", "time without progress after which a request is repeated. The second time, it fails", Least = "1s", Most = "1h")]
    public TimeSpan IdleTimeout { get; init; } = TimeSpan.FromSeconds(20);

    internal bool UsesWebIdentity => AmbientCredentials && WebIdentityTokenFile.Length > 0;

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
        if (Endpoint.Length > 0 && ServerOf(Endpoint) is not { UserInfo: "" })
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

        if (AmbientCredentials && SessionTokenFile.Length > 0)
        {
            yield return "--s3-session-token-file: only with key files, not with --s3-ambient-credentials";
        }

        if (UsesWebIdentity && RoleArn.Length == 0)
        {
            yield return "--s3-role-arn: required for a web identity";
        }

        if (UsesWebIdentity && StsEndpoint.Length > 0 && ServerOf(StsEndpoint) is not { UserInfo: "" })
        {
            yield return "--s3-sts-endpoint: https://HOST[:PORT] or http://HOST[:PORT], without a path or a user";
        }

        Uri? proxy = ServerOf(Proxy);
        if (Proxy.Length > 0 && (proxy is null || proxy.UserInfo.Contains(':', StringComparison.Ordinal)))
        {
            yield return "--s3-proxy: http://[USER@]HOST[:PORT] or the same with https. A password belongs into --s3-proxy-password-file";
        }
        else if ((proxy?.UserInfo.Length > 0) != (ProxyPasswordFile.Length > 0))
        {
            yield return "--s3-proxy-password-file: required with a user in --s3-proxy, and only then";
        }
    }

    private static Uri? ServerOf(string text) =>
        Uri.TryCreate(text, UriKind.Absolute, out Uri? url) && url is { Scheme: "http" or "https", PathAndQuery: "/", Fragment: "" }
            ? url
            : null;
}
