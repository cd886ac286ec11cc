namespace Colo.Nbd.Client;

public enum NbdClientState
{
    Connecting,

    Connected,

    /// <summary>The connection is lost. Requests fail with <c>IoError</c>.</summary>
    Failed,

    /// <summary>The client is disposed. Requests fail with <c>Shutdown</c>.</summary>
    Closed,
}

internal enum NbdClientEvent
{
    HandshakeDone,
    Failed,
    Disposed,
}

public sealed class NbdClientStateChange(NbdClientState from, NbdClientState to, NbdClientException? reason) : EventArgs
{
    public NbdClientState From { get; } = from;

    public NbdClientState To { get; } = to;

    public NbdClientException? Reason { get; } = reason;
}

internal static class NbdClientTransitions
{
    public static NbdClientState Next(NbdClientState state, NbdClientEvent happened) => (state, happened) switch
    {
        (NbdClientState.Connecting, NbdClientEvent.HandshakeDone) => NbdClientState.Connected,
        (NbdClientState.Connecting or NbdClientState.Connected, NbdClientEvent.Failed) => NbdClientState.Failed,
        (_, NbdClientEvent.Disposed) => NbdClientState.Closed,
        _ => throw new InvalidOperationException($"NBD client: {happened} in state {state}"),
    };
}

/// <summary>
/// Requests counts each piece of a split request. One send can carry many requests. InFlight requests await their reply, and Waiting ones
/// are not sent yet.
/// </summary>
public readonly record struct NbdClientCounters(long Requests, long Errors, long Sends, int InFlight, int Waiting, TimeSpan OldestInFlight);
