namespace Colo.Nbd.Client;

/// <summary>Where a client stands with its server.</summary>
public enum NbdClientState
{
    /// <summary>First connection not made yet.</summary>
    Connecting,

    Connected,

    /// <summary>Given up; every request answers <c>IoError</c>.</summary>
    Failed,

    /// <summary>Disposed; every request answers <c>Shutdown</c>.</summary>
    Closed,
}

/// <summary>What happened to a connection.</summary>
internal enum NbdClientEvent
{
    HandshakeDone,
    GivenUp,
    Disposed,
}

/// <summary>A change of state, and the error behind it where there is one.</summary>
public sealed class NbdClientStateChange(NbdClientState from, NbdClientState to, NbdClientException? reason) : EventArgs
{
    public NbdClientState From { get; } = from;

    public NbdClientState To { get; } = to;

    public NbdClientException? Reason { get; } = reason;
}

/// <summary>The one table of the client's states.</summary>
internal static class NbdClientTransitions
{
    public static NbdClientState Next(NbdClientState state, NbdClientEvent happened) => (state, happened) switch
    {
        (NbdClientState.Connecting, NbdClientEvent.HandshakeDone) => NbdClientState.Connected,
        (NbdClientState.Connecting or NbdClientState.Connected, NbdClientEvent.GivenUp) => NbdClientState.Failed,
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
