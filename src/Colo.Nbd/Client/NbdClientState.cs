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

/// <param name="Requests">Total submitted. Each piece of a split request counts.</param>
/// <param name="Errors">Total of failed requests.</param>
/// <param name="Sends">Total of socket sends. One send can carry many requests.</param>
/// <param name="InFlight">Requests that await their reply.</param>
/// <param name="Waiting">Requests that are not sent yet.</param>
/// <param name="OldestInFlight">Age of the oldest request in flight, or zero.</param>
public readonly record struct NbdClientCounters(long Requests, long Errors, long Sends, int InFlight, int Waiting, TimeSpan OldestInFlight);
