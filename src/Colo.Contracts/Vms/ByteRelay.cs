using System.Net.WebSockets;
using Google.Protobuf;
using Grpc.Core;

namespace Colo.Contracts;

/// <summary>Copies the bytes of a session. A copy completes normally if its source ends, a side fails, or it is cancelled.</summary>
public static class ByteRelay
{
    /// <summary>Half of the largest message that an agent accepts.</summary>
    public const int ChunkBytes = 32 << 10;

    /// <summary>Sends the first message of a session, and waits until the agent confirms it.</summary>
    /// <exception cref="RpcException">The agent has refused.</exception>
    public static async Task StartAsync(AsyncDuplexStreamingCall<VmChunk, VmChunk> call, VmChunk start, CancellationToken token)
    {
        // If the write fails, the reply has the reason.
        await call.RequestStream.WriteAsync(start, token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        await call.ResponseStream.MoveNext(token);
    }

    /// <summary>Returns when one direction has ended. Dispose both streams to end the other one.</summary>
    public static Task JoinAsync(Stream first, Stream second, CancellationToken token) =>
        Task.WhenAny(CopyAsync(first, second, token), CopyAsync(second, first, token));

    public static Task CopyAsync(Stream source, Stream target, CancellationToken token) =>
        UntilClosedAsync(() => source.CopyToAsync(target, ChunkBytes, token));

    /// <param name="received">Called for each chunk.</param>
    public static Task CopyAsync(Stream source, IAsyncStreamWriter<VmChunk> target, Action? received, CancellationToken token) =>
        UntilClosedAsync(async () =>
        {
            byte[] buffer = new byte[ChunkBytes];
            while (await source.ReadAsync(buffer, token) is > 0 and var length)
            {
                received?.Invoke();
                await target.WriteAsync(new() { Data = ByteString.CopyFrom(buffer, 0, length) }, token);
            }

            if (target is IClientStreamWriter<VmChunk> request)
            {
                await request.CompleteAsync();
            }
        });

    /// <param name="received">Called for each chunk.</param>
    public static Task CopyAsync(IAsyncStreamReader<VmChunk> source, Stream target, Action? received, CancellationToken token) =>
        UntilClosedAsync(async () =>
        {
            while (await source.MoveNext(token))
            {
                received?.Invoke();
                await target.WriteAsync(source.Current.Data.Memory, token);
            }
        });

    private static async Task UntilClosedAsync(Func<Task> copy)
    {
        try
        {
            // A source that always has data must not keep the caller from starting the other direction.
            await Task.Run(copy);
        }
        catch (Exception e) when (
            e is IOException or WebSocketException or RpcException or OperationCanceledException or InvalidOperationException)
        {
            // A finished gRPC call and a disposed stream throw InvalidOperationException.
        }
    }
}
