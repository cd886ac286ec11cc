namespace Colo.Replication;

public enum SecondaryConnectionError
{
    /// <summary>No answer. A later attempt may succeed.</summary>
    Unreachable,

    /// <summary>The agent accepted the connection and then did not answer. It may be waiting for its disk.</summary>
    Stalled,

    Tls,

    Rejected,
}

public sealed class SecondaryConnectionException(SecondaryConnectionError error, string message, Exception? inner = null)
    : Exception(message, inner)
{
    public SecondaryConnectionError Error { get; } = error;
}
