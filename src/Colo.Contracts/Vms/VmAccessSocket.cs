using System.Net.Sockets;
using System.Text;
using Colo.Linux;

namespace Colo.Contracts;

/// <summary>
/// The keeper's socket for users' sessions. The client sends a <see cref="VmChannel"/> as one byte. The keeper answers with a length byte
/// and the text of its refusal. If the length is 0, the session's bytes follow in both directions.
/// </summary>
public static class VmAccessSocket
{
    public static string PathIn(VmDirectory directory) => Path.Combine(directory.Root, "access.sock");

    /// <exception cref="IOException">The message is for the user.</exception>
    public static async Task<Stream> ConnectAsync(VmDirectory directory, VmChannel channel, CancellationToken token)
    {
        Socket socket = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        try
        {
            await PrivateFile.ConnectAsync(socket, PathIn(directory), token);
            NetworkStream keeper = new(socket, ownsSocket: true);
            await keeper.WriteAsync(new[] { (byte)channel }, token);
            byte[] refusal = new byte[await ReadByteAsync(keeper, token)];
            await keeper.ReadExactlyAsync(refusal, token);
            return refusal.Length == 0 ? keeper : throw new IOException(Printable.Of(Encoding.UTF8.GetString(refusal)));
        }
        catch (Exception e) when (e is SocketException or EndOfStreamException)
        {
            socket.Dispose();
            throw new IOException("the VM's keeper does not answer. It may be starting, or of an older version", e);
        }
        catch
        {
            socket.Dispose();
            throw;
        }
    }

    public static async Task<VmChannel> ReadRequestAsync(Stream client, CancellationToken token) =>
        (VmChannel)await ReadByteAsync(client, token);

    /// <param name="refusal">Empty accepts the session.</param>
    public static ValueTask AnswerAsync(Stream client, string refusal, CancellationToken token)
    {
        byte[] text = [.. Encoding.UTF8.GetBytes(refusal).Take(byte.MaxValue)];
        return client.WriteAsync((byte[])[(byte)text.Length, .. text], token);
    }

    private static async Task<byte> ReadByteAsync(Stream stream, CancellationToken token)
    {
        byte[] one = new byte[1];
        await stream.ReadExactlyAsync(one, token);
        return one[0];
    }
}
