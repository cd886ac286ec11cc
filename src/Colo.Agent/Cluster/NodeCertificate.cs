using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using Colo.Agent.Hosting;
using Colo.Agent.Options;
using Colo.Contracts;
using Colo.Hosting;
using Colo.Linux;
using k8s;
using k8s.Autorest;
using k8s.Models;

namespace Colo.Agent.Cluster;

/// <summary>
/// With --tls-signer, requests this agent's certificate from the cluster, and renews it after two thirds of its lifetime. The key never
/// leaves the node. The listeners wait for a certificate. With a valid one, the agent starts without the API server.
/// </summary>
/// <remarks>Key and certificate are renamed one after the other. If the agent restarts in between, it requests a new pair.</remarks>
public sealed class NodeCertificate(
    ClusterAccess cluster, AgentOptions options, TimeProvider time, ILogger<NodeCertificate> log) : BackgroundService
{
    private static readonly TimeSpan RetryInterval = TimeSpan.FromSeconds(2);
    private static readonly TimeSpan CheckInterval = TimeSpan.FromSeconds(5);
    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(500);

    /// <summary>An unanswered request is repeated after this time, because the signer may have lost it.</summary>
    private static readonly TimeSpan SigningTimeout = TimeSpan.FromMinutes(1);

    private readonly AgentTlsOptions tls = options.Tls;
    private string lastError = "";

    private string Name => AgentCertificates.NameOf(options.NodeName);

    public override async Task StartAsync(CancellationToken cancellationToken)
    {
        while (tls.RequestsCertificate && DueReason(renewEarly: false) is { } reason && !await TryRenewAsync(reason, cancellationToken))
        {
            await Task.Delay(RetryInterval, time, cancellationToken);
        }

        await base.StartAsync(cancellationToken);
    }

    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        if (!tls.RequestsCertificate)
        {
            return;
        }

        using PeriodicTimer timer = new(CheckInterval, time);
        while (await timer.WaitForNextTickAsync(stoppingToken))
        {
            if (DueReason(renewEarly: true) is { } reason)
            {
                await TryRenewAsync(reason, stoppingToken);
            }
        }
    }

    private string? DueReason(bool renewEarly)
    {
        try
        {
            CertificateSet present = CertificateSet.Parse(
                File.ReadAllText(tls.CertificatePath), File.ReadAllText(tls.KeyPath), File.ReadAllText(tls.CaPath));
            TimeSpan lifetime = present.NotAfter - present.Leaf.NotBefore.ToUniversalTime();
            bool isOld = present.NotAfter - lifetime / 3 < time.GetUtcNow().UtcDateTime;
            return RefusalOf(present) ?? (renewEarly && isOld ? $"it expires at {present.NotAfter:u}" : null);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or CryptographicException)
        {
            return e is FileNotFoundException or DirectoryNotFoundException ? "there is none yet" : e.Message;
        }
    }

    private string? RefusalOf(CertificateSet set) =>
        set.Distrust(set.Leaf, set.Intermediates)
            ?? CertificateNames.Refusal(set.Leaf, [CertificateNames.Agent], options.NodeName, subjectRequired: true);

    private async Task<bool> TryRenewAsync(string reason, CancellationToken token)
    {
        try
        {
            await RenewAsync(token);
            log.CertificateIssued(Name, reason);
            lastError = "";
            return true;
        }
        catch (Exception e) when (!token.IsCancellationRequested)
        {
            string message = e is HttpOperationException { Response: { } answer }
                ? $"{(int)answer.StatusCode} {answer.Content}"
                : Cause.Of(e);
            if (lastError != message)
            {
                lastError = message;
                log.CertificateNotIssued(Name, reason, message);
            }

            return false;
        }
    }

    private async Task RenewAsync(CancellationToken token)
    {
        using ECDsa key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        string keyPem = key.ExportPkcs8PrivateKeyPem();
        string certificate = await RequestAsync(key, token);

        // Validate it before it replaces a certificate that may still work.
        CertificateSet given = CertificateSet.Parse(certificate, keyPem, await File.ReadAllTextAsync(tls.CaPath, token));
        if (RefusalOf(given) is { } refusal)
        {
            throw new CryptographicException($"the issued certificate is not used: {refusal}");
        }

        PrivateFile.Replace(tls.KeyPath, keyPem);
        PrivateFile.Replace(tls.CertificatePath, certificate);
    }

    private async Task<string> RequestAsync(ECDsa key, CancellationToken token)
    {
        CertificateRequest request = new($"CN={CertificateNames.Agent}", key, HashAlgorithmName.SHA256);
        SubjectAlternativeNameBuilder names = new();
        names.AddDnsName(Name);
        request.CertificateExtensions.Add(names.Build());
        V1CertificateSigningRequest created = await cluster.Client.CertificatesV1.CreateCertificateSigningRequestAsync(
            new()
            {
                Metadata = new() { GenerateName = $"colo-agent-{options.NodeName.ToLowerInvariant()}-" },
                Spec = new()
                {
                    Request = Encoding.ASCII.GetBytes(request.CreateSigningRequestPem()),
                    SignerName = tls.Signer,
                    Usages = [.. AgentCertificates.Usages],
                },
            },
            cancellationToken: token);
        long start = time.GetTimestamp();
        while (time.GetElapsedTime(start) < SigningTimeout)
        {
            await Task.Delay(PollInterval, time, token);
            V1CertificateSigningRequest now =
                await cluster.Client.CertificatesV1.ReadCertificateSigningRequestAsync(created.Metadata.Name, cancellationToken: token);
            if (now.Status?.Certificate is { Length: > 0 } certificate)
            {
                return Encoding.ASCII.GetString(certificate);
            }

            if (now.Status?.Conditions?.FirstOrDefault(c => c.Type is "Denied" or "Failed") is { } verdict)
            {
                throw new CryptographicException($"{verdict.Type}: {verdict.Message} (CertificateSigningRequest {created.Metadata.Name})");
            }
        }

        throw new TimeoutException(
            $"the CertificateSigningRequest {created.Metadata.Name} was not signed within {SigningTimeout.TotalSeconds:0} s. "
            + "Check that the operator is running");
    }
}
