using System.Net.Security;

namespace Colo.Nbd.Server;

/// <summary>
/// TLS that can send a short reply without blocking. The thread that completes a request then needs no other thread to send its reply.
/// Allows one reader and one writer at a time. Does not own the transport.
/// </summary>
internal sealed class TlsServerStream : ForwardingStream, INonBlockingSend
{
    /// <summary>The plaintext of one TLS record (RFC 8446, 5.1). It bounds what is kept for a client that does not read.</summary>
    private const int MaxNonBlockingBytes = 16 << 10;

    private readonly Wire wire;

    /// <summary>The plaintext whose ciphertext is partly unsent. The next write begins with these bytes again.</summary>
    private int encryptedBytes;

    public TlsServerStream(Stream transport)
    {
        wire = new(transport);
        Tls = new(wire);
    }

    public SslStream Tls { get; }

    protected override Stream Inner => Tls;

    /// <summary>Sends all or nothing. After 0, the caller must pass the same bytes to <see cref="Write(ReadOnlySpan{byte})"/>.</summary>
    public int TrySend(ReadOnlySpan<byte> buffer)
    {
        if (buffer.Length > MaxNonBlockingBytes || !wire.TryStopBlocking())
        {
            return 0;
        }

        Tls.Write(buffer);
        encryptedBytes = wire.HasUnsent ? buffer.Length : 0;
        return buffer.Length - encryptedBytes;
    }

    public override void Write(ReadOnlySpan<byte> buffer)
    {
        wire.ResumeBlocking();
        buffer = buffer[encryptedBytes..];
        encryptedBytes = 0;
        if (!buffer.IsEmpty)
        {
            Tls.Write(buffer);
        }
    }

    protected override void Dispose(bool disposing)
    {
        if (disposing)
        {
            Tls.Dispose();
        }

        base.Dispose(disposing);
    }

    /// <summary>Keeps the ciphertext that the socket does not take, because SslStream cannot handle a partial send.</summary>
    private sealed class Wire(Stream transport) : ForwardingStream
    {
        private INonBlockingSend? nonBlocking;
        private byte[] unsent = [];

        public bool HasUnsent => unsent.Length > 0;

        protected override Stream Inner => transport;

        public bool TryStopBlocking() => !HasUnsent && (nonBlocking = transport as INonBlockingSend) is not null;

        public void ResumeBlocking()
        {
            nonBlocking = null;
            if (HasUnsent)
            {
                transport.Write(unsent);
                unsent = [];
            }
        }

        /// <summary>SslStream begins with an empty read, to postpone renting its buffer. That would cost a system call.</summary>
        public override int Read(Span<byte> buffer) => buffer.IsEmpty ? 0 : transport.Read(buffer);

        public override void Write(ReadOnlySpan<byte> buffer)
        {
            if (nonBlocking is null)
            {
                transport.Write(buffer);
                return;
            }

            int sent = HasUnsent ? 0 : nonBlocking.TrySend(buffer);
            if (sent < buffer.Length)
            {
                unsent = [.. unsent, .. buffer[sent..]];
            }
        }
    }
}
