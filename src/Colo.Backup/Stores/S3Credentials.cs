using System.Diagnostics;
using Amazon.Runtime;
using Amazon.Runtime.Credentials;
using Colo.Contracts;

namespace Colo.Backup.Stores;

/// <summary>The keys of a target, for the SDK and for restic: from files, a web identity, or the SDK's search. Thread-safe.</summary>
internal sealed class S3Credentials : AWSCredentials, IDisposable
{
    private readonly S3Options options;
    private readonly WebIdentity? identity;
    private readonly Lazy<KeyEndpoint> endpoint;
    private volatile ImmutableCredentials? latest;

    public S3Credentials(S3Options options, TimeProvider time)
    {
        this.options = options;
        identity = options.UsesWebIdentity ? new(options, time) : null;
        endpoint = new(() => new(RefreshAsync, time));
    }

    /// <summary>Call it before each request. The SDK's own call could not be cancelled.</summary>
    public async Task<ImmutableCredentials> RefreshAsync(CancellationToken token) => latest =
        identity is not null ? await identity.GetAsync(token)
        : options.AmbientCredentials ? await Task.Run(SearchAsync, token).WaitAsync(options.IdleTimeout, token)
        : ReadFiles();

    public override ImmutableCredentials GetCredentials() => latest!;

    /// <summary>Drops keys that the store has rejected. Returns false if there is no way to get others.</summary>
    public bool TryDiscard()
    {
        identity?.Discard();
        return identity is not null;
    }

    /// <summary>Some stores quote the key that they reject.</summary>
    public string RemoveFrom(string text) => new[] { latest?.Token, latest?.SecretKey, latest?.AccessKey }
        .Aggregate(text, (rest, key) => new Secret(key ?? "").RemoveFrom(rest));

    public void Direct(ProcessStartInfo restic)
    {
        // restic would prefer these to the endpoint.
        string[] prefixes = ["AWS_ACCESS_KEY", "AWS_SECRET_", "AWS_SESSION_TOKEN", "AWS_WEB_IDENTITY_", "AWS_CONTAINER_", "MINIO_"];
        restic.Environment.Keys.Where(name => prefixes.Any(prefix => name.StartsWith(prefix, StringComparison.Ordinal))).ToList()
            .ForEach(name => restic.Environment.Remove(name));
        restic.Environment["AWS_SHARED_CREDENTIALS_FILE"] = restic.Environment["MINIO_SHARED_CREDENTIALS_FILE"] = "/dev/null";
        if (options.AmbientCredentials || options.SessionTokenFile.Length > 0)
        {
            endpoint.Value.Direct(restic);
            return;
        }

        ImmutableCredentials keys = ReadFiles();
        (restic.Environment["AWS_ACCESS_KEY_ID"], restic.Environment["AWS_SECRET_ACCESS_KEY"]) = (keys.AccessKey, keys.SecretKey);
    }

    public void Dispose()
    {
        identity?.Dispose();
        if (endpoint.IsValueCreated)
        {
            endpoint.Value.Dispose();
        }
    }

    private static async Task<ImmutableCredentials> SearchAsync() =>
        await (await DefaultAWSCredentialsIdentityResolver.GetCredentialsAsync()).GetCredentialsAsync();

    private ImmutableCredentials ReadFiles() => new(
        SecretFile.ReadKey(options.AccessKeyFile).Reveal(),
        SecretFile.ReadKey(options.SecretKeyFile).Reveal(),
        options.SessionTokenFile.Length > 0 ? SecretFile.ReadKey(options.SessionTokenFile).Reveal() : null);
}
