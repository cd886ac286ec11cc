using System.Text.Json.Nodes;

namespace Colo.VmKeeper;

/// <summary>The pod network on one machine: QEMU's own NAT, which needs no root. The live primary listens on the local ports.</summary>
internal sealed class UserNetwork(VmNetworkSpec network, int index, Func<CancellationToken, Task<QmpClient>> monitor) : INetworkBackend
{
    private const string Localhost = "127.0.0.1";

    /// <summary>QEMU may hang on a dead peer until the keeper's next step cuts that connection. It then runs the command late.</summary>
    private static readonly TimeSpan CommandTimeout = TimeSpan.FromSeconds(2);

    /// <summary>The library lifts restrict=on, and keeps the guest away from the host's loopback instead.</summary>
    public IEnumerable<string> QemuArguments =>
    [
        "-netdev", $"{QemuCommand.UserBackend},id=net{index},ipv4=on,ipv6=off",
        "-chardev", $"null,id={Discard}",
        "-object", $"filter-redirector,id={Discard},netdev=net{index},queue=rx,outdev={Discard}",
    ];

    /// <summary>The last filter that the guest's packets pass. Unlike set_link, it is invisible to the guest and to a checkpoint.</summary>
    private string Discard => $"discard{index}";

    public Task PrepareAsync(CancellationToken token) => Task.CompletedTask;

    public async Task ConnectAsync(CancellationToken token)
    {
        await SetDiscardAsync("off", token);
        string sockets = await RunHumanAsync("info usernet", token);
        List<string> taken = [];
        foreach (VmPortSpec port in network.Ports.Where(port => !IsForwarded(port, sockets)))
        {
            string rule = $"{port.LowerCaseProtocol}:{Localhost}:{port.EffectiveLocalPort}-{PodNetwork.GuestAddress}:{port.Port}";
            if ((await RunHumanAsync($"hostfwd_add net{index} {rule}", token)).Length > 0)
            {
                taken.Add($"{Localhost}:{port.EffectiveLocalPort}/{port.Protocol}");
            }
        }

        if (taken.Count > 0)
        {
            throw new IOException($"{string.Join(", ", taken)} is in use or below 1024. Free it, or set another localPort");
        }
    }

    public Task DisconnectAsync() => SetDiscardAsync("on", CancellationToken.None);

    /// <summary>The columns are kind, descriptor, local address and local port.</summary>
    private static bool IsForwarded(VmPortSpec port, string sockets) => sockets.Split('\n').Any(line =>
        line.Split(' ', StringSplitOptions.RemoveEmptyEntries) is [var kind, _, _, var local, ..]
        && kind == $"{port.Protocol}[HOST_FORWARD]" && local == $"{port.EffectiveLocalPort}");

    private Task<QmpValue> SetDiscardAsync(string status, CancellationToken token) =>
        RunAsync("qom-set", new() { ["path"] = $"/objects/{Discard}", ["property"] = "status", ["value"] = status }, token);

    private async Task<string> RunHumanAsync(string line, CancellationToken token) =>
        (await RunAsync("human-monitor-command", new() { ["command-line"] = line }, token)).Text;

    private async Task<QmpValue> RunAsync(string command, JsonObject arguments, CancellationToken token)
    {
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(token);
        limit.CancelAfter(CommandTimeout);
        try
        {
            return await (await monitor(limit.Token)).RunAsync(command, arguments, limit.Token);
        }
        catch (OperationCanceledException e) when (!token.IsCancellationRequested)
        {
            throw new IOException("QEMU does not answer", e);
        }
    }
}
