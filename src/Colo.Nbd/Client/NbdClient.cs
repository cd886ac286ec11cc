namespace Colo.Nbd.Client;

public static class NbdClient
{
    public static Task<NbdClientDevice> ConnectAsync(string uri, CancellationToken cancellationToken = default) =>
        ConnectAsync(new NbdClientOptions { Endpoint = NbdEndpoint.Parse(uri) }, cancellationToken);

    public static Task<NbdClientDevice> ConnectAsync(NbdClientOptions options, CancellationToken cancellationToken = default) =>
        NbdClientDevice.ConnectAsync(options, cancellationToken);
}
