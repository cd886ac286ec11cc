using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Amazon;
using Amazon.Runtime;
using Amazon.S3;
using Amazon.SecurityToken;
using Colo.Contracts;
using Colo.Hosting;

namespace Colo.Backup.Stores;

/// <summary>Configures the AWS SDK so that it contacts only the configured endpoint, and works with other vendors' stores.</summary>
internal static class S3Clients
{
    /// <summary>New connections follow a change in DNS.</summary>
    private static readonly TimeSpan ConnectionLifetime = TimeSpan.FromMinutes(5);

    /// <param name="dated">Receives the store's time from each answer.</param>
    public static AmazonS3Client Create(S3Options options, AWSCredentials credentials, Action<DateTimeOffset> dated)
    {
        AmazonS3Config config = Configure<AmazonS3Config>(options, options.Endpoint, new(options, dated));
        config.ForcePathStyle = options.UsesPathStyle;

        // Many stores reject the SDK's newer checksums.
        config.RequestChecksumCalculation = RequestChecksumCalculation.WHEN_REQUIRED;
        config.ResponseChecksumValidation = ResponseChecksumValidation.WHEN_REQUIRED;
        return new(credentials, config);
    }

    public static AmazonSecurityTokenServiceClient CreateSts(S3Options options) => new(
        new AnonymousAWSCredentials(),
        Configure<AmazonSecurityTokenServiceConfig>(options, options.StsEndpoint, new(options, dated: null)));

    private static T Configure<T>(S3Options options, string endpoint, Transport transport)
        where T : ClientConfig, new()
    {
        if (!options.AmbientCredentials || options.UsesWebIdentity)
        {
            // The SDK also asks the metadata service for defaults, such as the region.
            Environment.SetEnvironmentVariable("AWS_EC2_METADATA_DISABLED", "true");
        }

        // S3Store retries, because the SDK does not if a body breaks off. The SDK's own retries would multiply those attempts.
        T config = new()
        {
            IgnoreConfiguredEndpointUrls = true,
            HttpClientFactory = new Connections(transport),
            MaxErrorRetry = 0,
            MaxStaleConnectionRetries = 0,
        };
        if (endpoint.Length > 0)
        {
            (config.ServiceURL, config.AuthenticationRegion) = (endpoint, options.Region);
        }
        else
        {
            config.RegionEndpoint = RegionEndpoint.GetBySystemName(options.Region);
        }

        return config;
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

    private sealed class Transport : DelegatingHandler
    {
        private readonly S3Proxy? proxy;
        private readonly Action<DateTimeOffset>? dated;

        public Transport(S3Options options, Action<DateTimeOffset>? dated)
        {
            (proxy, this.dated) = (S3Proxy.Of(options), dated);
            InnerHandler = new SocketsHttpHandler
            {
                AllowAutoRedirect = false,
                Proxy = proxy?.ToWebProxy(),
                ConnectTimeout = options.IdleTimeout,
                ConnectCallback = (context, token) => WatchedConnection.OpenAsync(context.DnsEndPoint, options.IdleTimeout, token),

                // An unused connection leaves the pool before its watch closes it.
                PooledConnectionIdleTimeout = options.IdleTimeout / 2,
                PooledConnectionLifetime = ConnectionLifetime,
                SslOptions = { CertificateChainPolicy = options.CaFile.Length > 0 ? TrustOnly(options.CaFile) : null },
            };
        }

        protected override async Task<HttpResponseMessage> SendAsync(HttpRequestMessage request, CancellationToken cancellationToken)
        {
            // Without a tunnel, HttpClient would first send each request without the password.
            if (request.RequestUri!.Scheme == Uri.UriSchemeHttp && proxy?.Authorization is { } basic)
            {
                request.Headers.ProxyAuthorization = new("Basic", basic.Reveal());
            }

            HttpResponseMessage response = await base.SendAsync(request, cancellationToken);
            if (response.Headers.Date is { } date)
            {
                dated?.Invoke(date);
            }

            return response;
        }
    }

    private sealed class Connections(Transport transport) : HttpClientFactory
    {
        private readonly HttpClient client = new(transport) { Timeout = Timeout.InfiniteTimeSpan };

        public override HttpClient CreateHttpClient(IClientConfig clientConfig) => client;

        public override bool UseSDKHttpClientCaching(IClientConfig clientConfig) => false;

        public override bool DisposeHttpClientsAfterUse(IClientConfig clientConfig) => false;
    }
}
