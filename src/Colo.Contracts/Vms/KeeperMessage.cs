using System.Buffers;
using System.Net.Sockets;
using Google.Protobuf;

namespace Colo.Contracts;

/// <summary>Sends and receives the one message of each direction on a connection to a VM's keeper.</summary>
public static class KeeperMessage
{
    /// <summary>An agent accepts requests of 64 KiB.</summary>
    public const int MaxSeedBytes = 48 << 10;

    /// <summary>A kernel's panic takes about half of this. It must fit into one message with a seed.</summary>
    public const int MaxConsoleBytes = 12 << 10;

    /// <summary>Without seed and console, an order takes less than 1 KiB, and a report less than 3 KiB.</summary>
    private const int MaxBytes = MaxSeedBytes + (16 << 10);

    public static async Task SendAsync(Socket socket, IMessage message, CancellationToken token)
    {
        await socket.SendAsync(message.ToByteArray(), token);
        socket.Shutdown(SocketShutdown.Send);
    }

    /// <exception cref="IOException">The message is missing, malformed or too long.</exception>
    public static async Task<T> ReceiveAsync<T>(Socket socket, MessageParser<T> parser, CancellationToken token)
        where T : IMessage<T>
    {
        using IMemoryOwner<byte> buffer = MemoryPool<byte>.Shared.Rent(MaxBytes);
        int length = 0;
        while (length < MaxBytes && await socket.ReceiveAsync(buffer.Memory[length..], token) is > 0 and var read)
        {
            length += read;
        }

        return length is > 0 and < MaxBytes
            ? parser.ParseFrom(buffer.Memory.Span[..length])
            : throw new IOException($"a message must have 1 to {MaxBytes - 1} bytes");
    }
}
