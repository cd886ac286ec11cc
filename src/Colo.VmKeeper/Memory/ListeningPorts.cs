using System.Net;
using System.Net.Sockets;
using System.Text.Json.Nodes;

namespace Colo.VmKeeper;

/// <summary>
/// The TCP ports at which a secondary or a target waits for the other instance. With a bridge they are ports of the node, which
/// docs/install.md lists for its firewall. They lie within Linux's ephemeral ports, so a firewall that admits all of those fits too.
/// </summary>
internal static class ListeningPorts
{
    public const int First = 49152, Last = 49663;

    /// <summary>The search begins at random, so that a primary that still calls its former secondary rarely meets another VM.</summary>
    private static int Start() => Random.Shared.Next(First, Last + 1);

    /// <exception cref="IOException">All ports are in use.</exception>
    public static Socket Listen(IPAddress address)
    {
        int start = Start();
        foreach (int port in Enumerable.Range(start, Last + 1 - start).Concat(Enumerable.Range(First, start - First)))
        {
            Socket socket = new(address.AddressFamily, SocketType.Stream, ProtocolType.Tcp);
            try
            {
                socket.Bind(new IPEndPoint(address, port));
                socket.Listen();
                return socket;
            }
            catch (SocketException e)
            {
                socket.Dispose();
                if (e.SocketErrorCode != SocketError.AddressAlreadyInUse)
                {
                    throw;
                }
            }
        }

        throw new IOException($"the TCP ports {First} to {Last} of {address} are all in use");
    }

    /// <param name="listen">Passes an InetSocketAddress to QEMU, which takes the first free port of its range.</param>
    public static async Task ListenInQemuAsync(string address, Func<JsonObject, Task> listen)
    {
        try
        {
            await listen(From(Start()));
        }
        catch (QmpException)
        {
            await listen(From(First));
        }

        JsonObject From(int port) =>
            new() { ["type"] = "inet", ["data"] = new JsonObject { ["host"] = address, ["port"] = $"{port}", ["to"] = Last } };
    }
}
