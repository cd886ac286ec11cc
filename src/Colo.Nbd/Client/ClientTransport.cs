using System.Net;
using System.Net.Security;
using System.Net.Sockets;
using System.Security.Authentication;
using System.Security.Cryptography.X509Certificates;
using Colo.Nbd.Wire;

namespace Colo.Nbd.Client;

/// <summary>A socket or an injected stream, with optional TLS.</summary>
/// <remarks>
/// The socket is non-blocking and uses poll(2). Async socket calls would wake the runtime's epoll thread for every packet. One thread
/// receives, and one thread at a time sends. Stop both with <see cref="Abort"/> before disposing.
/// </remarks>
internal sealed class ClientTransport(NbdClientOptions options) : IDisposable
{
    /// <summary>Plaintext bytes per TLS write. Limits the buffered ciphertext if the peer does not read.</summary>
    private const int TlsPieceBytes = 128 << 10;

    /// <summary>Abort normally ends a poll. This timeout is the fallback.</summary>
    private static readonly TimeSpan PollSlice = TimeSpan.FromSeconds(1);

    private static readonly TimeSpan ConnectSlice = TimeSpan.FromMilliseconds(20);

    private readonly object abortGate = new();
    private AdaptivePoll poll = new(options.BusyPoll);
    private Socket? socket;
    private FullPeerWatch? fullPeer;
    private Stream? dialled;
    private SslStream? tls;
    private TlsInnerStream? wire;
    private volatile bool aborted;

    public bool IsTls => tls is not null;

    public bool IsPeerGone => socket is { } open && Server.PollingSocketStream.HasEnded(open);

    public bool WasConnected { get; private set; }

    /// <summary>Null unless the connection uses TCP.</summary>
    public SilenceWatch? Silence { get; private set; }

    public void Connect(NbdEndpoint endpoint)
    {
        Open(endpoint);
        Silence = socket is { ProtocolType: ProtocolType.Tcp } ? new(socket) : null;
        if (socket is { ProtocolType: ProtocolType.Tcp } && options.PeerSilence is { } silence)
        {
            fullPeer = new(socket, silence);
        }

        WasConnected = true;
    }

    public void StartTls(NbdTlsClientOptions tlsOptions, string defaultServerName)
    {
        wire = new TlsInnerStream(this);
        tls = new SslStream(wire, leaveInnerStreamOpen: false);
        SslClientAuthenticationOptions authentication = new()
        {
            TargetHost = tlsOptions.ServerName ?? defaultServerName,
            CertificateChainPolicy = new X509ChainPolicy
            {
                TrustMode = X509ChainTrustMode.CustomRootTrust,
                RevocationMode = X509RevocationMode.NoCheck,
                DisableCertificateDownloads = true,
            },
            ClientCertificateContext = tlsOptions.ClientCertificate is null
                ? null
                : SslStreamCertificateContext.Create(tlsOptions.ClientCertificate, tlsOptions.Intermediates, offline: true),
        };
        authentication.CertificateChainPolicy.CustomTrustStore.AddRange(tlsOptions.TrustedAuthorities);
        string? refusal = null;
        if (tlsOptions.ServerRefusal is not null || !tlsOptions.VerifyServerName)
        {
            authentication.RemoteCertificateValidationCallback = (_, server, _, errors) =>
                (errors & ~SslPolicyErrors.RemoteCertificateNameMismatch) == SslPolicyErrors.None
                && (refusal = tlsOptions.ServerRefusal?.Invoke((X509Certificate2)server!)) is null;
        }

        try
        {
            tls.AuthenticateAsClient(authentication);
        }
        catch (AuthenticationException e) when (refusal is not null || e.InnerException is AuthenticationException)
        {
            throw new AuthenticationException(refusal ?? e.InnerException!.Message, e);
        }

        wire.Gather();
    }

    /// <summary>Blocks until data arrives. Returns 0 at the end of the stream.</summary>
    public int Receive(Span<byte> destination) => tls is null ? ReceiveRaw(destination) : tls.Read(destination);

    public void ReceiveExactly(Span<byte> destination)
    {
        while (!destination.IsEmpty)
        {
            int received = Receive(destination);
            if (received == 0)
            {
                throw new EndOfStreamException("the server closed the connection");
            }

            destination = destination[received..];
        }
    }

    /// <summary>Returns the number of bytes sent, or -1 if the socket is full.</summary>
    public int TrySend(ReadOnlySpan<byte> source)
    {
        if (tls is null)
        {
            return TrySendRaw(source);
        }

        if (!TryFlush())
        {
            return -1;
        }

        int length = Math.Min(source.Length, TlsPieceBytes);
        tls.Write(source[..length]);
        return length;
    }

    /// <summary>Returns false if ciphertext remains because the socket is full.</summary>
    public bool TryFlush() => wire is null || wire.TrySendGathered();

    public void SendAll(ReadOnlySpan<byte> source)
    {
        while (!source.IsEmpty)
        {
            int sent = TrySend(source);
            if (sent < 0)
            {
                WaitUntilWritable();
                continue;
            }

            source = source[sent..];
        }

        while (!TryFlush())
        {
            WaitUntilWritable();
        }
    }

    public void WaitUntilWritable()
    {
        while (dialled is null && !socket!.Poll(PollSlice, SelectMode.SelectWrite) && !aborted)
        {
        }
    }

    /// <summary>Ends all current and future waits. Thread-safe.</summary>
    public void Abort()
    {
        lock (abortGate)
        {
            aborted = true;
            Monitor.PulseAll(abortGate);
        }

        NbdSocket.ShutDown(socket, SocketShutdown.Both);
        dialled?.Dispose();
    }

    public void Dispose()
    {
        Abort();
        fullPeer?.Dispose();
        Silence?.Dispose();
        tls?.Dispose();
        socket?.Dispose();
    }

    private void Open(NbdEndpoint endpoint)
    {
        if (options.Dial is { } dial)
        {
            dialled = dial(endpoint);
            if (aborted)
            {
                dialled.Dispose();
                throw new IOException($"connecting to {endpoint} was aborted");
            }

            return;
        }

        if (endpoint.UnixPath is not null)
        {
            ConnectTo(new UnixDomainSocketEndPoint(endpoint.UnixPath), AddressFamily.Unix, ProtocolType.Unspecified);
            return;
        }

        IPAddress[] addresses = Dns.GetHostAddresses(endpoint.Host!);
        for (int i = 0; i < addresses.Length; i++)
        {
            try
            {
                ConnectTo(new IPEndPoint(addresses[i], endpoint.Port), addresses[i].AddressFamily, ProtocolType.Tcp);
                return;
            }
            catch (SocketException) when (i < addresses.Length - 1)
            {
                socket?.Dispose();
            }
        }
    }

    private void ConnectTo(EndPoint address, AddressFamily family, ProtocolType protocol)
    {
        bool connected = TryBegin(address, family, protocol);
        while (!connected && !aborted)
        {
            connected = family == AddressFamily.Unix ? TryAgain(address, protocol) : socket!.Poll(ConnectSlice, SelectMode.SelectWrite);
        }

        // Check after connecting. An earlier Abort had no socket to shut down, so later waits would never end.
        if (aborted)
        {
            throw new IOException($"connecting to {address} was aborted");
        }

        int error = (int)socket!.GetSocketOption(SocketOptionLevel.Socket, SocketOptionName.Error)!;
        if (error != 0)
        {
            throw new SocketException(error);
        }
    }

    /// <summary>Returns false if the connect is in progress (TCP) or must be retried (unix socket).</summary>
    private bool TryBegin(EndPoint address, AddressFamily family, ProtocolType protocol)
    {
        try
        {
            socket = new(family, SocketType.Stream, protocol);
            NbdSocket.Configure(socket, options.PeerSilence);
            socket.Connect(address);
            return true;
        }
        catch (SocketException e) when (e.SocketErrorCode is SocketError.WouldBlock or SocketError.InProgress)
        {
            return false;
        }
    }

    /// <summary>Retries after a short delay. A unix socket gives no notification when a full backlog has space again.</summary>
    private bool TryAgain(EndPoint address, ProtocolType protocol)
    {
        lock (abortGate)
        {
            if (aborted || Monitor.Wait(abortGate, ConnectSlice))
            {
                return false;
            }
        }

        socket!.Dispose();
        return TryBegin(address, AddressFamily.Unix, protocol);
    }

    /// <summary>Bypasses TLS, for <see cref="TlsInnerStream"/>.</summary>
    public int ReceiveRaw(Span<byte> destination)
    {
        if (dialled is not null)
        {
            return dialled.Read(destination);
        }

        while (true)
        {
            int received = socket!.Receive(destination, SocketFlags.None, out SocketError error);
            if (error == SocketError.Success)
            {
                poll.Found();
                return received;
            }

            if (error is not (SocketError.WouldBlock or SocketError.Interrupted))
            {
                throw new IOException("receiving from the NBD server: " + error, new SocketException((int)error));
            }

            if (poll.TryYield())
            {
                continue;
            }

            socket.Poll(Timeout.InfiniteTimeSpan, SelectMode.SelectRead);
            fullPeer?.ThrowIfSilent();
            Silence?.ThrowIfSilent();
        }
    }

    /// <summary>Bypasses TLS, for <see cref="TlsInnerStream"/>.</summary>
    public int TrySendRaw(ReadOnlySpan<byte> source)
    {
        if (dialled is not null)
        {
            dialled.Write(source);
            return source.Length;
        }

        while (true)
        {
            int sent = socket!.Send(source, SocketFlags.None, out SocketError error);
            if (error == SocketError.Success)
            {
                return sent;
            }

            if (error == SocketError.WouldBlock)
            {
                // A non-blocking send may send some bytes and still report WouldBlock.
                return sent > 0 ? sent : -1;
            }

            if (error != SocketError.Interrupted)
            {
                throw new IOException("sending to the NBD server: " + error, new SocketException((int)error));
            }
        }
    }
}

/// <summary>The stream below SslStream. It buffers writes after the handshake, because SslStream cannot handle a partial send.</summary>
internal sealed class TlsInnerStream(ClientTransport transport) : DuplexStream
{
    private readonly Lock gate = new();
    private byte[] buffer = [];
    private int start;
    private int end;
    private bool gathers;

    public void Gather() => gathers = true;

    public bool TrySendGathered()
    {
        lock (gate)
        {
            while (start < end)
            {
                int sent = transport.TrySendRaw(buffer.AsSpan(start, end - start));
                if (sent < 0)
                {
                    return false;
                }

                start += sent;
            }

            start = end = 0;
            return true;
        }
    }

    /// <summary>SslStream begins with an empty read, which would cost a system call.</summary>
    public override int Read(Span<byte> destination) => destination.IsEmpty ? 0 : transport.ReceiveRaw(destination);

    public override void Write(ReadOnlySpan<byte> source)
    {
        lock (gate)
        {
            if (end + source.Length > buffer.Length)
            {
                Array.Resize(ref buffer, Math.Max(end + source.Length, buffer.Length * 2));
            }

            source.CopyTo(buffer.AsSpan(end));
            end += source.Length;
        }

        while (!gathers && !TrySendGathered())
        {
            transport.WaitUntilWritable();
        }
    }
}
