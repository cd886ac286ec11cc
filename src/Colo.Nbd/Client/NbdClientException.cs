using Colo.Nbd.Wire;

namespace Colo.Nbd.Client;

public enum NbdClientErrorKind
{
    /// <summary>The connection could not be opened, or was lost.</summary>
    Unreachable,

    BadMagic,

    UnknownCookie,

    BadLength,

    /// <summary>A reply does not fit its request or the negotiated features.</summary>
    UnexpectedReply,

    /// <summary>The server rejected an option. See <see cref="NbdClientException.Refusal"/>.</summary>
    Refused,

    /// <summary>Only one side uses TLS, or the TLS handshake failed.</summary>
    Tls,

    Timeout,

    Closed,

    InternalFault,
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
}
