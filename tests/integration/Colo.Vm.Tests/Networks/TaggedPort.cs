using System.Net.Sockets;
using Colo.Testing;
using Colo.VmKeeper;

namespace Colo.Vm.Tests.Networks;

/// <summary>
/// Gives the namespace hub an interface in VLAN 10 of its bridge, also on a kernel without VLANs. The test carries the frames between
/// two taps, and adds and removes the tag.
/// </summary>
internal sealed class TaggedPort : IAsyncDisposable
{
    private const int TagAt = 12, MaxFrameBytes = 9018;
    private static readonly byte[] Tag = [0x81, 0x00, 0x00, 10];

    private readonly TempDirectory directory = new(onTmpfs: true);
    private readonly List<RunningTool> taps = [];

    public async Task OpenAsync(NetworkedVm vm, string address)
    {
        (Socket trunk, Socket vlan) = (await OpenTapAsync(vm, "trunk"), await OpenTapAsync(vm, "vlan"));
        _ = CarryAsync(vlan, trunk, frame => [.. frame[..TagAt], .. Tag, .. frame[TagAt..]]);
        _ = CarryAsync(
            trunk, vlan, frame => frame.AsSpan(TagAt).StartsWith(Tag) ? [.. frame[..TagAt], .. frame[(TagAt + Tag.Length)..]] : null);
        (await vm.BashAsync("hub", $"ip link set trunk mtu 9000 master hub && ip address add {address} dev vlan")).EnsureSuccess();
    }

    public async ValueTask DisposeAsync()
    {
        await Task.WhenAll(taps.Select(tap => tap.DisposeAsync().AsTask()));
        directory.Dispose();
    }

    private static async Task CarryAsync(Socket from, Socket to, Func<byte[], byte[]?> change)
    {
        using Socket owned = from;
        byte[] buffer = new byte[MaxFrameBytes];
        while (await from.ReceiveAsync(buffer) is > 0 and var length)
        {
            if (change(buffer[..length]) is { } frame)
            {
                await to.SendAsync(frame);
            }
        }
    }

    private async Task<Socket> OpenTapAsync(NetworkedVm vm, string name)
    {
        using Socket listener = UnixListener.Open(directory.File(name), SocketType.Seqpacket);
        taps.Add(vm.StartIn(
            "hub", "socat", $"TUN,tun-name={name},tun-type=tap,iff-no-pi,iff-up", $"UNIX-CONNECT:{directory.File(name)},type=5"));
        return await listener.AcceptAsync().WaitAsync(Eventually.Bound);
    }
}
