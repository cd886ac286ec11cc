using System.Security.Cryptography.X509Certificates;
using Colo.Nbd.Client;
using Colo.Nbd.Server;
using Colo.Testing.Tls;
using Grpc.Core;
using Grpc.Net.Client;

namespace Colo.Backup.Tests;

public sealed class TlsTests
{
    [Fact]
    public async Task Only_the_operator_may_call_and_only_an_agent_with_the_ticket_may_read()
    {
        using TestAuthority authority = new("cluster");
        using TestAuthority stranger = new("stranger");
        X509Certificate2Collection trusted = [X509Certificate2.CreateFromPem(authority.Pem)];
        X509Certificate2 node = authority.Issue("node-a.colo-agent");
        await using TestTarget target = new();
        await using SnapshotServer agent =
            new(new() { Mode = NbdTlsMode.Required, Certificate = () => node, ClientAuthorities = () => trusted });
        await authority.MountAsync(target.Temp.File("tls"), "colo-backup");
        int grpc = LoopbackPort.FindFree(), nbd = LoopbackPort.FindFree();
        await target.StartAsync(
            "--tls-directory", target.Temp.File("tls"), "--grpc-listen", $"127.0.0.1:{grpc}", "--nbd-listen", $"127.0.0.1:{nbd}");

        BackupService.BackupServiceClient As(X509Certificate2 client) => new(GrpcChannel.ForAddress($"https://127.0.0.1:{grpc}", new()
        {
            HttpHandler = new SocketsHttpHandler
            {
                UseProxy = false,
                SslOptions =
                {
                    LocalCertificateSelectionCallback = (_, _, _, _, _) => client,
                    RemoteCertificateValidationCallback = (_, server, _, _) => server?.Subject == "CN=colo-backup",
                },
            },
        }));
        (await Should.ThrowAsync<RpcException>(async () => await As(node).ListAsync(new())))
            .StatusCode.ShouldBe(StatusCode.PermissionDenied);
        await Should.ThrowAsync<RpcException>(async () => await As(stranger.Issue("colo-operator")).ListAsync(new()));

        BackupService.BackupServiceClient api = As(authority.Issue("colo-operator"));
        byte[] bytes = TestTarget.RandomBytes(4096), read = new byte[4096];
        UploadBackupRequest request = agent.Serve(1, ComputedDisk.Of(bytes));
        UploadBackupReply stored = new();
        request.Sources[0].Node = "node-b";
        await Eventually.TrueAsync(async () => (stored = await api.UploadAsync(request)).Failure is not null, "another node is rejected");
        stored.Failure.Message.ShouldContain("node-b.colo-agent");
        request.Sources[0].Node = "node-a";
        await Eventually.TrueAsync(async () => (stored = await api.UploadAsync(request)).Reference.Length > 0, "stored");
        OpenBackupReply open = new();
        await Eventually.TrueAsync(
            async () => (open = await api.OpenAsync(new() { Reference = stored.Reference })).Location is not null, "open");
        (open.Location.Address, open.Location.Node, open.Location.Id).ShouldBe(($"127.0.0.1:{nbd}", "", request.Snapshot.Id));

        Task<NbdClientDevice> ConnectAsync(X509Certificate2? client, string export) => NbdClient.ConnectAsync(new NbdClientOptions
        {
            Endpoint = NbdEndpoint.Tcp("127.0.0.1", nbd, export, useTls: client is not null),
            Tls = client is null ? null : new() { TrustedAuthorities = trusted, ClientCertificate = client, ServerName = "colo-backup" },
        });
        string bound = open.Location.For("node-a").Export;
        await Should.ThrowAsync<NbdClientException>(ConnectAsync(null, bound));
        await Should.ThrowAsync<NbdClientException>(ConnectAsync(authority.Issue("colo-guest"), bound));
        await Should.ThrowAsync<NbdClientException>(ConnectAsync(node, open.Location.Id));
        await Should.ThrowAsync<NbdClientException>(ConnectAsync(node, open.Location.Export));
        await using NbdClientDevice disk = await ConnectAsync(node, bound);
        await disk.ReadExactlyAsync(0, read);
        await Task.Yield();
        read.ShouldBe(bytes);
    }
}
