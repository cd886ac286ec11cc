using Colo.Contracts;
using Google.Protobuf;
using Grpc.Core;

namespace Colo.Operator.Drills;

/// <summary>Reads and writes the bytes of a session with a VM's keeper.</summary>
internal sealed class SessionBytes(AsyncDuplexStreamingCall<VmChunk, VmChunk> call, CancellationToken token)
{
    private ReadOnlyMemory<byte> unread;

    public Task WriteAsync(params byte[] bytes) => call.RequestStream.WriteAsync(new() { Data = ByteString.CopyFrom(bytes) }, token);

    /// <exception cref="EndOfStreamException">The session has ended before.</exception>
    public async Task<byte[]> ReadAsync(int count) =>
        await ReadToEndAsync(count) is var bytes && bytes.Length == count ? bytes : throw new EndOfStreamException();

    /// <summary>Leaves what exceeds the limit.</summary>
    public async Task<byte[]> ReadToEndAsync(int maxBytes)
    {
        byte[] bytes = new byte[maxBytes];
        int length = 0;
        while (length < maxBytes && (!unread.IsEmpty || await call.ResponseStream.MoveNext(token)))
        {
            unread = unread.IsEmpty ? call.ResponseStream.Current.Data.Memory : unread;
            int count = Math.Min(unread.Length, maxBytes - length);
            unread[..count].CopyTo(bytes.AsMemory(length));
            unread = unread[count..];
            length += count;
        }

        return length == maxBytes ? bytes : bytes[..length];
    }
}
