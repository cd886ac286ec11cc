using System.Net;
using System.Net.Sockets;
using Colo.Linux;

namespace Colo.VmKeeper;

/// <summary>Serves the <see cref="VmAccessSocket"/>. A client chooses only among the channels, and never names an address.</summary>
/// <param name="ssh">The guest's SSH server. Null if the keeper has no private route to it.</param>
internal sealed class AccessServer(VmDirectory directory, IPEndPoint? ssh)
{
    /// <summary>Shorter than the operator's timeout, so that the user gets this reason.</summary>
    private static readonly TimeSpan ConnectTimeout = TimeSpan.FromSeconds(5);

    private Stream? console;

    /// <summary>Without it, the channel BootReport is refused.</summary>
    public Func<BootReport>? DescribeBoot { get; init; }

    public static IPEndPoint? SshOf(VmMachine machine) =>
        machine.Networks.Any(network => network.IsPodNetwork) ? new(IPAddress.Parse(PodNetwork.GuestAddress), 22) : null;

    public async Task RunAsync(CancellationToken stop)
    {
        using Socket listener = UnixListener.Open(VmAccessSocket.PathIn(directory));
        while (true)
        {
            _ = ServeAsync(await listener.AcceptAsync(stop), stop);
        }
    }

    private async Task ServeAsync(Socket accepted, CancellationToken stop)
    {
        await using NetworkStream client = new(accepted, ownsSocket: true);
        try
        {
            VmChannel channel = await VmAccessSocket.ReadRequestAsync(client, stop);
            if (channel == VmChannel.BootReport && DescribeBoot is not null)
            {
                await VmAccessSocket.AnswerAsync(client, "", stop);
                await KeeperMessage.SendAsync(accepted, DescribeBoot(), stop);
                return;
            }

            using Socket socket = new(
                channel == VmChannel.Ssh ? AddressFamily.InterNetwork : AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
            string refusal = await TryConnectAsync(socket, channel, stop);
            await VmAccessSocket.AnswerAsync(client, refusal, stop);
            if (refusal.Length > 0)
            {
                return;
            }

            await using NetworkStream guest = new(socket, ownsSocket: true);
            if (channel == VmChannel.Console)
            {
                // QEMU serves one client at a time. A forgotten session must not lock out the next one.
                await (Interlocked.Exchange(ref console, guest)?.DisposeAsync() ?? ValueTask.CompletedTask);
                await client.WriteAsync(new ConsoleHistory(directory.Qemu).Replay(), stop);
            }

            await ByteRelay.JoinAsync(client, guest, stop);
        }
        catch (Exception e) when (e is IOException or SocketException or OperationCanceledException)
        {
            // The client has left, or the keeper stops.
        }
    }

    /// <returns>The reason for a failure, or an empty string.</returns>
    private async Task<string> TryConnectAsync(Socket socket, VmChannel channel, CancellationToken stop)
    {
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(stop);
        limit.CancelAfter(ConnectTimeout);
        try
        {
            switch (channel)
            {
                case VmChannel.Console:
                    await PrivateFile.ConnectAsync(socket, directory.ConsoleSocket, limit.Token);
                    return "";
                case VmChannel.Vnc:
                    await PrivateFile.ConnectAsync(socket, Path.Combine(directory.Qemu, VmDirectory.VncSocketName), limit.Token);
                    return "";
                case VmChannel.Ssh when ssh is not null:
                    socket.NoDelay = true;
                    await socket.ConnectAsync(ssh, limit.Token);
                    return "";
                default:
                    return channel == VmChannel.Ssh ? "the VM is not on the pod network" : $"the keeper has no channel {channel}";
            }
        }
        catch (Exception e) when (e is SocketException or OperationCanceledException)
        {
            return channel == VmChannel.Ssh
                ? $"the guest's SSH server does not answer ({(e is SocketException ? e.Message : "timed out")}). It may still be booting"
                : $"QEMU does not serve {VmAccessApi.SubresourceOf(channel)}. It may still be starting";
        }
    }
}
