using Colo.Nbd.Wire;

namespace Colo.Nbd.Client;

public enum NbdClientErrorKind
{
    Unreachable,

    BadMagic,

    UnknownCookie,

    BadLength,

    UnexpectedReply,

    Refused,

    Tls,

    Timeout,

    Closed,

    InternalFault,

    /// <summary>See <see cref="ColoCookie.Stop"/>.</summary>
    ServerStopped,
}

public sealed class NbdClientException : Exception
{
    public NbdClientException(NbdClientErrorKind kind, string message, Exception? inner = null)
        : base(message, inner) => Kind = kind;

    public NbdClientException(NbdOptionReply refusal, string message)
        : base(message) =>
            (Kind, Refusal) = (refusal == NbdOptionReply.ErrorTlsRequired ? NbdClientErrorKind.Tls : NbdClientErrorKind.Refused, refusal);

    public NbdClientErrorKind Kind { get; }

    public NbdOptionReply? Refusal { get; }

    /// <summary>The server accepted the connection, but neither completed nor rejected the handshake.</summary>
    public bool IsHandshakeUnanswered { get; init; }
}
