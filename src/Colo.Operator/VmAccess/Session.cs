using System.Net.WebSockets;
using Colo.Contracts;
using Grpc.Core;

namespace Colo.Operator.VmAccess;

/// <summary>Copies between a user and a guest, until one of them leaves or both are idle.</summary>
internal static class Session
{
    /// <summary>A close frame has room for 123 bytes.</summary>
    private const string IdleReason = "The operator closed the session, because it carried no data for one hour.";

    /// <summary>A forgotten session must not hold its share forever. The pings of the WebSocket do not count as data.</summary>
    private static readonly TimeSpan IdleTimeout = TimeSpan.FromHours(1);

    /// <summary>Time in which the user's last bytes can reach the guest.</summary>
    private static readonly TimeSpan DrainTimeout = TimeSpan.FromSeconds(2);

    private static readonly TimeSpan CloseTimeout = TimeSpan.FromSeconds(3);

    public static async Task RelayAsync(
        WebSocket socket, IAsyncStreamReader<VmChunk> output, IAsyncStreamWriter<VmChunk> input, TimeProvider time, CancellationToken token)
    {
        await using Stream user = WebSocketStream.Create(socket, WebSocketMessageType.Binary, CloseTimeout);

        // Cancelling a copy would abort the WebSocket, and the user would not get the reason.
        using CancellationTokenSource idle = new(IdleTimeout, time);
        Task fromGuest = ByteRelay.CopyAsync(output, user, Postpone, token);
        Task ended = Task.WhenAny(fromGuest, ByteRelay.CopyAsync(user, input, Postpone, token));
        await ended.WaitAsync(idle.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        await (idle.IsCancellationRequested ? CloseIdleAsync(socket) : fromGuest.WaitAsync(DrainTimeout, token))
            .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);

        void Postpone() => idle.CancelAfter(IdleTimeout);
    }

    private static async Task CloseIdleAsync(WebSocket socket)
    {
        using CancellationTokenSource limit = new(CloseTimeout);
        await socket.CloseOutputAsync(WebSocketCloseStatus.PolicyViolation, IdleReason, limit.Token);
    }
}
