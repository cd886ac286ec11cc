using Colo.Nbd.Wire;

namespace Colo.Nbd.Client;

/// <summary>Why a connection failed. A failed request returns a status instead.</summary>
public enum NbdClientErrorKind
{
    /// <summary>The connection could not be opened, or was lost.</summary>
    Unreachable,

    /// <summary>The server's bytes are not NBD.</summary>
    BadMagic,

    /// <summary>A reply matches no request in flight.</summary>
    UnknownCookie,

    /// <summary>A length is invalid or exceeds a limit.</summary>
    BadLength,

    /// <summary>A reply does not fit its request or the negotiated features.</summary>
    UnexpectedReply,

    /// <summary>The server rejected an option. See <see cref="NbdClientException.Refusal"/>.</summary>
    Refused,

    /// <summary>Only one side uses TLS, or the TLS handshake failed.</summary>
    Tls,

    /// <summary>The handshake or a request timed out.</summary>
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

    /// <summary>The server's error reply, if it rejected an option.</summary>
    public NbdOptionReply? Refusal { get; }
}
