using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Amazon;
using Amazon.Runtime;
using Amazon.S3;
using Colo.Contracts;
using Colo.Hosting;

namespace Colo.Backup.Stores;

/// <summary>Configures the AWS SDK so that it contacts only the configured endpoint, and works with other vendors' stores.</summary>
internal static class S3Clients
{
    private static readonly TimeSpan ConnectTimeout = TimeSpan.FromSeconds(10);

    /// <summary>New connections follow a change in DNS.</summary>
    private static readonly TimeSpan ConnectionLifetime = TimeSpan.FromMinutes(5);

    public static AmazonS3Client Create(S3Options options)
    {
        if (!options.AmbientCredentials)
        {
            // The SDK also asks the metadata service for defaults, such as the region.
            Environment.SetEnvironmentVariable("AWS_EC2_METADATA_DISABLED", "true");
        }

        AmazonS3Config config = new()
        {
            ForcePathStyle = options.UsesPathStyle,
            IgnoreConfiguredEndpointUrls = true,
            HttpClientFactory = new Connections(options.CaFile.Length > 0 ? TrustOnly(options.CaFile) : null),

            // S3Store retries, because the SDK does not if a body breaks off.
            MaxErrorRetry = 0,

            // Many stores reject the SDK's newer checksums.
            RequestChecksumCalculation = RequestChecksumCalculation.WHEN_REQUIRED,
            ResponseChecksumValidation = ResponseChecksumValidation.WHEN_REQUIRED,
        };
        if (options.Endpoint.Length > 0)
        {
            (config.ServiceURL, config.AuthenticationRegion) = (options.Endpoint, options.Region);
        }
        else
        {
            config.RegionEndpoint = RegionEndpoint.GetBySystemName(options.Region);
        }

        return options.AmbientCredentials ? new(config) : new(new KeyFiles(options), config);
    }

    private static X509ChainPolicy TrustOnly(string caFile)
    {
        X509ChainPolicy policy = CertificateSet.OfflinePolicy();
        try
        {
            policy.CustomTrustStore.ImportFromPemFile(caFile);
        }
        catch (CryptographicException e)
        {
            throw new OptionsException($"--s3-ca-file: {e.Message}", e);
        }

        return policy.CustomTrustStore.Count > 0 ? policy : throw new OptionsException("--s3-ca-file: it contains no certificate (PEM)");
    }

    /// <summary>Reads the files for each request, so that new keys need no restart.</summary>
    private sealed class KeyFiles(S3Options options) : AWSCredentials
    {
        public override ImmutableCredentials GetCredentials() =>
            new(SecretFile.ReadKey(options.AccessKeyFile).Reveal(), SecretFile.ReadKey(options.SecretKeyFile).Reveal(), token: null);
    }

    private sealed class Connections(X509ChainPolicy? trust) : HttpClientFactory
    {
        private readonly HttpClient client = new(new SocketsHttpHandler
        {
            AllowAutoRedirect = false,
            ConnectTimeout = ConnectTimeout,
            PooledConnectionLifetime = ConnectionLifetime,
            SslOptions = { CertificateChainPolicy = trust },
        })
        {
            Timeout = Timeout.InfiniteTimeSpan,
        };

        public override HttpClient CreateHttpClient(IClientConfig clientConfig) => client;

        public override bool UseSDKHttpClientCaching(IClientConfig clientConfig) => false;

        public override bool DisposeHttpClientsAfterUse(IClientConfig clientConfig) => false;
    }
}
