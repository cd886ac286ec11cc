using Colo.Contracts;

namespace Colo.VmKeeper;

/// <summary>A tap on a bridge of the node, or on a bridge with an interface that Multus has added to the pod.</summary>
internal sealed class BridgedTap(VmNetworkSpec network, int index, TapDevice tap) : INetworkBackend
{
    public IEnumerable<string> QemuArguments => tap.QemuArguments;

    /// <summary>True if the bridge was deleted. Always false if /sys shows another network namespace.</summary>
    public bool HasLostBridge => Directory.Exists($"/sys/class/net/{tap.Name}") && !Directory.Exists($"/sys/class/net/{tap.Name}/master");

    private string Bridge => network.Bridge ?? $"colobr{index}";

    public async Task PrepareAsync(CancellationToken token)
    {
        await Ip.RunAsync($"link show dev {network.Bridge ?? $"net{index + 1}"}", token);
        if (network.Bridge is null)
        {
            await Task.WhenAny(Ip.RunAsync($"link add {Bridge} type bridge", token)); // fails if it exists
            await Ip.RunAsync($"link set dev net{index + 1} master {Bridge} up", token);
            await Ip.RunAsync($"link set dev {Bridge} up", token);
        }
    }

    public async Task ConnectAsync(CancellationToken token)
    {
        if (network.Bridge is null)
        {
            await PrepareAsync(token);
        }

        // A bridge takes the lowest address of its ports as its own. The high address of the tap leaves that as it is.
        await tap.SetUpAsync($"address fe{network.Mac![2..]} master {Bridge}", token);
    }

    public Task DisconnectAsync() => tap.SetDownAsync();

    public Task DropUnheldFramesAsync(CancellationToken token) => tap.DropUnheldFramesAsync(token);
}
