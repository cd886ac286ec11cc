namespace Colo.VmKeeper;

/// <summary>The host's side of one network card. <see cref="VmNetworks"/> describes the steps. Each can be repeated.</summary>
internal interface INetworkBackend
{
    /// <summary>Defines the netdev "netINDEX", which starts disconnected.</summary>
    IEnumerable<string> QemuArguments { get; }

    Task PrepareAsync(CancellationToken token);

    Task ConnectAsync(CancellationToken token);

    /// <summary>Does the slow part of <see cref="ConnectAsync"/> ahead. No frame passes yet.</summary>
    Task AttachAsync(CancellationToken token) => Task.CompletedTask;

    /// <summary>Does the rest.</summary>
    Task RaiseAsync(CancellationToken token) => ConnectAsync(token);

    Task DisconnectAsync();
}
