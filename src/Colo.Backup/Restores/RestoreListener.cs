using System.Net;
using System.Net.Sockets;
using Colo.Backup.Options;
using Colo.Contracts;
using Colo.Hosting;
using Colo.Nbd.Server;

namespace Colo.Backup.Restores;

/// <summary>The NBD server from which agents read backups.</summary>
internal sealed class RestoreListener(
    BackupOptions options, CertificateFiles certificates, RestoreExports exports, ILogger<RestoreListener> log) : IHostedService
{
    private static readonly TimeSpan PeerSilence = TimeSpan.FromSeconds(30);

    private NbdServer? server;

    /// <summary>The address that agents connect to.</summary>
    public string Address { get; private set; } = "";

    public async Task StartAsync(CancellationToken cancellationToken)
    {
        EndPoint listen = options.EndPointOf(options.NbdListen)!;
        NbdServerOptions settings = new()
        {
            Listeners = [listen is IPEndPoint tcp ? new NbdListener.Tcp(tcp) : new NbdListener.Unix(listen.ToString()!)],
            Tls = !certificates.IsEnabled ? null : new()
            {
                Mode = NbdTlsMode.Required,
                Certificate = () => certificates.Current.Leaf,
                Intermediates = () => certificates.Current.Intermediates,
                ClientAuthorities = () => certificates.Current.Authorities,
                Refused = (peer, reason) => log.Rejected(peer.Address, Printable.Of(reason)),
            },
            PeerSilence = PeerSilence,
            BusyPoll = TimeSpan.Zero,
        };

        server = new(settings, exports);
        try
        {
            await server.StartAsync(cancellationToken);
        }
        catch (SocketException e)
        {
            throw new OptionsException($"--nbd-listen: {e.Message}", e);
        }

        Address = options.NbdAdvertise.Length > 0 ? options.NbdAdvertise
            : server.Endpoints[0] is IPEndPoint bound ? AdvertisedAddress.Of("", bound, options.AdvertiseIp)
            : options.NbdListen;
    }

    public Task StopAsync(CancellationToken cancellationToken) =>
        Interlocked.Exchange(ref server, null)?.DisposeAsync().AsTask() ?? Task.CompletedTask;
}
