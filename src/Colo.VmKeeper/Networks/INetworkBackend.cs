namespace Colo.VmKeeper;

/// <summary>The host's side of one network card. <see cref="VmNetworks"/> describes the steps. Each can be repeated.</summary>
internal interface INetworkBackend
{
    /// <summary>Defines the netdev "netINDEX", which starts disconnected.</summary>
    IEnumerable<string> QemuArguments { get; }

    Task PrepareAsync(CancellationToken token);

    Task ConnectAsync(CancellationToken token);

    Task DisconnectAsync();
}
