using System.Net;
using System.Net.Sockets;
using System.Text;
using Colo.Contracts;
using Colo.VmKeeper;

namespace Colo.Vm.Tests.Access;

/// <summary>A keeper's real access server, in front of sockets that send one line and then echo.</summary>
internal sealed class EchoGuest : IAsyncDisposable
{
    private readonly CancellationTokenSource end = new();
    private readonly List<Task> running = [];

    public EchoGuest(VmDirectory directory, string name)
    {
        Directory.CreateDirectory(directory.Qemu);
        File.WriteAllText(directory.ConsoleLog, "login:\n");
        Listen(new UnixDomainSocketEndPoint(directory.ConsoleSocket), $"console of {name}");
        Listen(new UnixDomainSocketEndPoint(Path.Combine(directory.Qemu, VmDirectory.VncSocketName)), $"screen of {name}");

        // The agent removes a directory in which neither keeper nor monitor listens.
        Listen(new UnixDomainSocketEndPoint(directory.KeeperSocket), "");
        IPEndPoint ssh = (IPEndPoint)Listen(new IPEndPoint(IPAddress.Loopback, 0), $"SSH-2.0-{name}");
        running.Add(new AccessServer(directory, ssh).RunAsync(end.Token));
    }

    public async ValueTask DisposeAsync()
    {
        await end.CancelAsync();
        await Task.WhenAll(running).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        end.Dispose();
    }

    private EndPoint Listen(EndPoint address, string greeting)
    {
        Socket listener = new(address.AddressFamily, SocketType.Stream, ProtocolType.Unspecified);
        listener.Bind(address);
        listener.Listen();
        running.Add(AcceptAsync());
        return listener.LocalEndPoint!;

        // One client at a time, as on QEMU's serial port.
        async Task AcceptAsync()
        {
            using (listener)
            {
                while (true)
                {
                    await using NetworkStream client = new(await listener.AcceptAsync(end.Token), ownsSocket: true);
                    await ByteRelay.CopyAsync(new MemoryStream(Encoding.UTF8.GetBytes(greeting + "\n")), client, end.Token);
                    await ByteRelay.CopyAsync(client, client, end.Token);
                }
            }
        }
    }
}
