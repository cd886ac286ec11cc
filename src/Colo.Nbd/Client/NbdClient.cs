namespace Colo.Nbd.Client;

public static class NbdClient
{
    public static Task<NbdClientDevice> ConnectAsync(string uri, CancellationToken cancellationToken = default) =>
        ConnectAsync(new NbdClientOptions { Endpoint = NbdEndpoint.Parse(uri) }, cancellationToken);

    public static Task<NbdClientDevice> ConnectAsync(NbdClientOptions options, CancellationToken cancellationToken = default) =>
        NbdClientDevice.ConnectAsync(options, cancellationToken);

    /// <summary>Describes an export without opening it (NBD_OPT_INFO).</summary>
    public static Task<NbdExportInfo> GetInfoAsync(NbdClientOptions options, CancellationToken cancellationToken = default) =>
        AskAsync(options, static handshake => handshake.Info(), cancellationToken);

    /// <summary>Lists the exports (NBD_OPT_LIST).</summary>
    public static Task<IReadOnlyList<NbdExportListing>> ListAsync(
        NbdClientOptions options, CancellationToken cancellationToken = default) =>
        AskAsync(options, static handshake => handshake.List(), cancellationToken);

    private static async Task<T> AskAsync<T>(
        NbdClientOptions options, Func<ClientHandshake, T> question, CancellationToken cancellationToken)
    {
        ArgumentNullException.ThrowIfNull(options);
        options.Validate();
        cancellationToken.ThrowIfCancellationRequested();

        // The handshake is synchronous (see ClientTransport), so it gets a thread of its own.
        return await Task.Factory.StartNew(
            () =>
            {
                using ClientTransport transport = new(options);
                using HandshakeDeadline deadline = new(transport, options, cancellationToken);
                return deadline.Run(() => question(ClientHandshake.Begin(transport, options)));
            },
            cancellationToken,
            TaskCreationOptions.LongRunning,
            TaskScheduler.Default);
    }
}
