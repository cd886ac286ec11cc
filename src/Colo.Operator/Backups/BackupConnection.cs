using System.Net;
using System.Net.Security;
using System.Security.Cryptography.X509Certificates;
using Colo.Contracts;
using Colo.Control;
using Colo.Hosting;
using Colo.Kubernetes;
using Colo.Operator.Options;
using Grpc.Core;
using Grpc.Net.Client;
using k8s.Models;

namespace Colo.Operator.Backups;

/// <summary>The connection to the colo-backup of one target.</summary>
internal sealed class BackupConnection : IDisposable
{
    private const string ServicePort = "grpc";

    private const int MaxMessageLength = 500;

    /// <summary>A page of a list reads several repositories.</summary>
    private static readonly TimeSpan CallTimeout = TimeSpan.FromMinutes(2);
    private static readonly TimeSpan ConnectTimeout = TimeSpan.FromSeconds(10);
    private static readonly TimeSpan PingTimeout = TimeSpan.FromSeconds(5);

    private readonly string ownNamespace;
    private readonly ResourceClient<V1EndpointSlice> slices;
    private readonly GrpcChannel channel;
    private readonly BackupService.BackupServiceClient client;

    /// <param name="address">HOST:PORT, or service/NAME in <paramref name="ownNamespace"/>.</param>
    /// <param name="certificates">Null without TLS.</param>
    public BackupConnection(
        string target, string address, string ownNamespace, ResourceClient<V1EndpointSlice> slices, CertificateFiles? certificates)
    {
        (Target, this.ownNamespace, this.slices) = (target, ownNamespace, slices);
        channel = new GrpcTarget(CertificateNames.Backup)
        {
            Find = async token =>
                BackupAddress.ServiceOf(address) is { } service ? await FindPodAsync(service, token) : BackupAddress.Parse(address)!,
            Tls = certificates is null ? null : Mutual(certificates),
            ConnectTimeout = ConnectTimeout,
            PingTimeout = PingTimeout,
        }.OpenChannel();
        client = new(channel);
    }

    public string Target { get; }

    public Task<UploadBackupReply> UploadAsync(UploadBackupRequest request) =>
        CallAsync(options => client.UploadAsync(request, options), failure => new() { Failure = failure }, CancellationToken.None);

    public Task<ForgetBackupReply> ForgetAsync(ForgetBackupRequest request) =>
        CallAsync(options => client.ForgetAsync(request, options), failure => new() { Failure = failure }, CancellationToken.None);

    public Task<ForgetBackupReply> MarkDeletedAsync(ForgetBackupRequest request) =>
        CallAsync(options => client.MarkDeletedAsync(request, options), failure => new() { Failure = failure }, CancellationToken.None);

    public Task<CheckBackupReply> CheckAsync(CheckBackupRequest request) =>
        CallAsync(options => client.CheckAsync(request, options), failure => new() { Failure = failure }, CancellationToken.None);

    public Task<OpenBackupReply> OpenAsync(OpenBackupRequest request) =>
        CallAsync(options => client.OpenAsync(request, options), failure => new() { Failure = failure }, CancellationToken.None);

    public Task<PromoteBackupReply> PromoteAsync(PromoteBackupRequest request, CancellationToken token) =>
        CallAsync(options => client.PromoteAsync(request, options), failure => new() { Failure = failure }, token);

    /// <summary>Joins all pages. Below a prefix, it lists only the backups of the namespace with which the prefix begins.</summary>
    public async Task<ListBackupsReply> ListAsync(string prefix, CancellationToken token, bool follows = false)
    {
        ListBackupsReply all = new(), page = new();
        do
        {
            ListBackupsRequest request = new()
            {
                Prefix = prefix,
                Namespace = StoredBackup.NamespaceIn(prefix),
                PageToken = page.NextPageToken,
                Follows = follows,
            };
            page = await CallAsync(options => client.ListAsync(request, options), failure => new() { Failure = failure }, token);
            all.MergeFrom(page);
        }
        while (page is { Failure: null, NextPageToken.Length: > 0 });

        return all;
    }

    public static string TextOf(BackupFailure failure) => Printable.Of(failure.Message, MaxMessageLength);

    public void Dispose() => channel.Dispose();

    private async Task<T> CallAsync<T>(Func<CallOptions, AsyncUnaryCall<T>> start, Func<BackupFailure, T> failed, CancellationToken token)
    {
        try
        {
            using AsyncUnaryCall<T> call = start(new(deadline: DateTime.UtcNow + CallTimeout, cancellationToken: token));
            return await call;
        }
        catch (RpcException e) when (e.StatusCode == StatusCode.InvalidArgument)
        {
            return failed(new() { Reason = BackupReason.InvalidRequest, Message = Cause.Of(e) });
        }
        catch (RpcException e)
        {
            token.ThrowIfCancellationRequested();
            return failed(new()
            {
                Reason = BackupReason.TargetUnavailable,
                Message = $"colo-backup of the target {Target} does not answer: {Cause.Of(e).TrimEnd('.')}. "
                    + $"Run: kubectl -n {ownNamespace} describe pods -l colo.dev/backup-target={Target}",
            });
        }
    }

    private async Task<EndPoint> FindPodAsync(string service, CancellationToken token)
    {
        ResourceList<V1EndpointSlice> found =
            await slices.ListAsync(new() { Namespace = ownNamespace, LabelSelector = $"kubernetes.io/service-name={service}" }, token);
        IEnumerable<IPEndPoint> ready =
            from slice in found.Items
            where slice.Value.AddressType != "FQDN"
            from port in slice.Value.Ports ?? []
            where port is { Name: ServicePort, Port: not null }
            from pod in slice.Value.Endpoints ?? []
            where pod.Conditions?.Ready != false
            select new IPEndPoint(IPAddress.Parse(pod.Addresses[0]), port.Port!.Value);
        return ready.FirstOrDefault() ?? throw new IOException($"the Service {service} has no ready pod");
    }

    private static SslClientAuthenticationOptions Mutual(CertificateFiles certificates) =>
        AgentTls.Mutual(() => certificates.Current, (presented, sentAlong) => Refusal(certificates.Current, presented, sentAlong));

    private static string? Refusal(CertificateSet own, X509Certificate2? presented, X509Certificate2Collection? sentAlong) =>
        presented is null ? "it presents no certificate"
        : own.Distrust(presented, sentAlong) is { } fault ? $"its certificate is {fault}"
        : CertificateNames.RefusalOfBackup(presented);
}
