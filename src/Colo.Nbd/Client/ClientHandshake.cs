using System.Buffers.Binary;
using System.Net.Sockets;
using System.Numerics;
using System.Security.Authentication;
using System.Text;
using Colo.Nbd.Wire;

namespace Colo.Nbd.Client;

/// <summary>The client's handshake (proto.md, "Negotiation"). Every length is checked before the data is read.</summary>
internal sealed class ClientHandshake
{
    private const int ExportNameZeroes = 124;
    private const uint MaxMinimumBlockBytes = 64 << 10;

    private readonly ClientTransport transport;
    private readonly OptionExchange exchange;
    private readonly NbdClientOptions options;
    private readonly string exportName;
    private bool noZeroes;
    private bool fixedNewstyle;
    private NbdExportInfo negotiated = new() { SizeBytes = 0, Flags = NbdTransmissionFlags.None };

    private ClientHandshake(ClientTransport transport, NbdClientOptions options)
    {
        (this.transport, this.options) = (transport, options);
        exchange = new OptionExchange(transport, options.Endpoint);
        exportName = options.Endpoint.ExportName;
    }

    public static ClientHandshake Begin(ClientTransport transport, NbdClientOptions options)
    {
        ClientHandshake handshake = new(transport, options);
        transport.Connect(options.Endpoint);
        handshake.Greet();
        if (options.Endpoint.UseTls)
        {
            handshake.StartTls();
        }

        return handshake;
    }

    public NbdExportInfo Go()
    {
        NegotiateFeatures();
        return OpenByGo() ?? OpenByExportName();
    }

    private void Greet()
    {
        Span<byte> greeting = stackalloc byte[18];
        transport.ReceiveExactly(greeting[..16]);
        ulong magic = BinaryPrimitives.ReadUInt64BigEndian(greeting);
        ulong style = BinaryPrimitives.ReadUInt64BigEndian(greeting[8..]);
        if (magic != NbdMagic.Init || style != NbdMagic.Option)
        {
            throw new NbdClientException(
                NbdClientErrorKind.BadMagic, $"{options.Endpoint}: not a newstyle NBD server (greeting {magic:x16} {style:x16})");
        }

        transport.ReceiveExactly(greeting.Slice(16, 2));
        NbdHandshakeFlags server = (NbdHandshakeFlags)BinaryPrimitives.ReadUInt16BigEndian(greeting[16..]);
        fixedNewstyle = (server & NbdHandshakeFlags.FixedNewstyle) != 0;
        noZeroes = (server & NbdHandshakeFlags.NoZeroes) != 0;
        NbdClientFlags client = (fixedNewstyle ? NbdClientFlags.FixedNewstyle : NbdClientFlags.None)
            | (noZeroes ? NbdClientFlags.NoZeroes : NbdClientFlags.None);
        Span<byte> answer = stackalloc byte[4];
        BinaryPrimitives.WriteUInt32BigEndian(answer, (uint)client);
        transport.SendAll(answer);
    }

    private void StartTls()
    {
        NbdTlsClientOptions tls = options.Tls
            ?? throw new NbdClientException(NbdClientErrorKind.Tls, $"{options.Endpoint}: TLS needs {nameof(NbdClientOptions.Tls)}");
        NbdOptionReply reply = fixedNewstyle ? exchange.Send(NbdOption.StartTls, [], onReply: null) : NbdOptionReply.ErrorUnsupported;
        if (reply != NbdOptionReply.Ack)
        {
            throw new NbdClientException(NbdClientErrorKind.Tls, $"{options.Endpoint}: the server refuses TLS ({reply})");
        }

        transport.StartTls(tls, options.Endpoint.Host ?? "localhost");
        negotiated = negotiated with { Tls = true };
    }

    private void NegotiateFeatures()
    {
        if (!fixedNewstyle)
        {
            // Such a server disconnects on any option except EXPORT_NAME.
            return;
        }

        if (options.RequestExtendedHeaders && Accepts(NbdOption.ExtendedHeaders))
        {
            negotiated = negotiated with { ExtendedHeaders = true, StructuredReplies = true };
        }
        else if (options.RequestStructuredReplies && Accepts(NbdOption.StructuredReply))
        {
            negotiated = negotiated with { StructuredReplies = true };
        }

        if (negotiated.StructuredReplies && (options.RequestBaseAllocation || options.RequestCheckpoint))
        {
            SetMetaContexts();
        }
    }

    private bool Accepts(NbdOption option)
    {
        NbdOptionReply reply = exchange.Send(option, [], onReply: null);
        return reply == NbdOptionReply.Ack
            || (reply == NbdOptionReply.ErrorTlsRequired ? throw Refused(option, reply) : false);
    }

    private void SetMetaContexts()
    {
        OptionData data = new();
        data.String(exportName);
        data.UInt32((options.RequestBaseAllocation ? 1u : 0) + (options.RequestCheckpoint ? 1u : 0));
        if (options.RequestBaseAllocation)
        {
            data.String(ColoMetaContext.BaseAllocation);
        }

        if (options.RequestCheckpoint)
        {
            data.String(ColoMetaContext.Checkpoint);
        }

        uint? allocation = null;
        uint? checkpoint = null;
        NbdOptionReply end = exchange.Send(NbdOption.SetMetaContext, data.Bytes, (reply, item) =>
        {
            if (reply != NbdOptionReply.MetaContext || item.Length < 4)
            {
                throw Unexpected(NbdOption.SetMetaContext, reply);
            }

            uint id = BinaryPrimitives.ReadUInt32BigEndian(item);
            switch (Encoding.UTF8.GetString(item[4..]))
            {
                case ColoMetaContext.BaseAllocation when options.RequestBaseAllocation && allocation is null:
                    allocation = id;
                    break;
                case ColoMetaContext.Checkpoint when options.RequestCheckpoint && checkpoint is null:
                    checkpoint = id;
                    break;
                case var name:
                    throw new NbdClientException(
                        NbdClientErrorKind.UnexpectedReply,
                        $"{options.Endpoint}: meta context '{options.Endpoint.Redact(name)}' was not requested");
            }
        });

        // The export may appear before the next option. The connection would then lack checkpoints for good.
        if (options.RequestCheckpoint && end is NbdOptionReply.ErrorUnknown or NbdOptionReply.ErrorPolicy or NbdOptionReply.ErrorShutdown)
        {
            throw Refused(NbdOption.SetMetaContext, end);
        }

        // A server without block status rejects the whole option. The export is still usable.
        if (end == NbdOptionReply.Ack)
        {
            negotiated = negotiated with { BaseAllocationId = allocation, CheckpointId = checkpoint };
        }
    }

    /// <summary>Returns null if the server does not support NBD_OPT_GO.</summary>
    private NbdExportInfo? OpenByGo()
    {
        if (!fixedNewstyle)
        {
            return null;
        }

        OptionData data = new();
        data.String(exportName);
        data.UInt16(3);
        data.UInt16((ushort)NbdInfo.Name);
        data.UInt16((ushort)NbdInfo.Description);
        data.UInt16((ushort)NbdInfo.BlockSize);
        bool hasExport = false;
        NbdOptionReply end = exchange.Send(NbdOption.Go, data.Bytes, (reply, item) =>
        {
            if (reply != NbdOptionReply.Info || item.Length < 2)
            {
                throw Unexpected(NbdOption.Go, reply);
            }

            hasExport |= ParseInfo((NbdInfo)BinaryPrimitives.ReadUInt16BigEndian(item), item[2..]);
        });
        if (end == NbdOptionReply.ErrorUnsupported)
        {
            return null;
        }

        Require(end, NbdOption.Go);
        return hasExport ? negotiated : throw new NbdClientException(
            NbdClientErrorKind.UnexpectedReply, $"{options.Endpoint}: Go was acknowledged without NBD_INFO_EXPORT");
    }

    /// <returns>True for the mandatory NBD_INFO_EXPORT.</returns>
    private bool ParseInfo(NbdInfo kind, ReadOnlySpan<byte> item)
    {
        switch (kind)
        {
            case NbdInfo.Export:
                RequireLength(item, 10, "NBD_INFO_EXPORT");
                ParseExport(item);
                return true;
            case NbdInfo.Name:
                negotiated = negotiated with { CanonicalName = ParseString(item, "NBD_INFO_NAME") };
                return false;
            case NbdInfo.Description:
                negotiated = negotiated with { Description = ParseString(item, "NBD_INFO_DESCRIPTION") };
                return false;
            case NbdInfo.BlockSize:
                RequireLength(item, 12, "NBD_INFO_BLOCK_SIZE");
                ParseBlockSizes(item);
                return false;
            default:
                // proto.md: a client ignores information it does not know.
                return false;
        }
    }

    private void ParseExport(ReadOnlySpan<byte> item)
    {
        ulong size = BinaryPrimitives.ReadUInt64BigEndian(item);
        if (size > long.MaxValue)
        {
            throw BadLength("the export's size", size);
        }

        negotiated = negotiated with { SizeBytes = size, Flags = (NbdTransmissionFlags)BinaryPrimitives.ReadUInt16BigEndian(item[8..]) };
    }

    private void ParseBlockSizes(ReadOnlySpan<byte> item)
    {
        uint minimum = BinaryPrimitives.ReadUInt32BigEndian(item);
        uint preferred = BinaryPrimitives.ReadUInt32BigEndian(item[4..]);
        uint maximum = BinaryPrimitives.ReadUInt32BigEndian(item[8..]);
        if (!BitOperations.IsPow2(minimum) || minimum > MaxMinimumBlockBytes
            || !BitOperations.IsPow2(preferred) || preferred < minimum || maximum < minimum)
        {
            throw new NbdClientException(
                NbdClientErrorKind.BadLength,
                $"{options.Endpoint}: block sizes minimum {minimum}, preferred {preferred}, maximum {maximum} are invalid");
        }

        negotiated = negotiated with
        {
            MinimumBlockBytes = minimum,
            PreferredBlockBytes = Math.Min(preferred, NbdLimits.MaxPayloadBytes),
            MaximumPayloadBytes = Math.Min(maximum, NbdLimits.MaxPayloadBytes),
        };
    }

    /// <summary>NBD_OPT_EXPORT_NAME has no error reply. The server disconnects if the name is unknown.</summary>
    private NbdExportInfo OpenByExportName()
    {
        exchange.Send(NbdOption.ExportName, Encoding.UTF8.GetBytes(exportName));
        Span<byte> export = stackalloc byte[10];
        try
        {
            transport.ReceiveExactly(export);
        }
        catch (EndOfStreamException e)
        {
            throw new NbdClientException(
                NbdClientErrorKind.Refused,
                $"{options.Endpoint}: the server disconnected after the request for export '{options.Endpoint.Redact(exportName)}'",
                e);
        }

        ParseExport(export);
        if (!noZeroes)
        {
            Span<byte> zeroes = stackalloc byte[ExportNameZeroes];
            transport.ReceiveExactly(zeroes);
        }

        return negotiated;
    }

    private void Require(NbdOptionReply end, NbdOption option)
    {
        if (end != NbdOptionReply.Ack)
        {
            throw Refused(option, end);
        }
    }

    private void RequireLength(ReadOnlySpan<byte> item, int length, string what)
    {
        if (item.Length != length)
        {
            throw BadLength(what, (uint)item.Length);
        }
    }

    private string ParseString(ReadOnlySpan<byte> item, string what) =>
        item.Length <= NbdLimits.MaxStringBytes ? Encoding.UTF8.GetString(item) : throw BadLength(what, (uint)item.Length);

    private NbdClientException Refused(NbdOption option, NbdOptionReply reply) => new(
        reply,
        $"{options.Endpoint}: the server rejected {option} with {reply}"
            + (exchange.RefusalText.Length > 0 ? $" ({exchange.RefusalText})" : ""));

    private NbdClientException Unexpected(NbdOption option, NbdOptionReply reply) =>
        new(NbdClientErrorKind.UnexpectedReply, $"{options.Endpoint}: unexpected reply {reply} to {option}");

    private NbdClientException BadLength(string what, ulong length) => exchange.BadLength(what, length);
}

/// <summary>Aborts the transport on timeout or cancellation. Converts socket and TLS errors to <see cref="NbdClientException"/>.</summary>
internal sealed class HandshakeDeadline : IDisposable
{
    private readonly NbdClientOptions options;
    private readonly CancellationToken cancellationToken;
    private readonly ClientTransport transport;
    private readonly CancellationTokenRegistration registration;
    private readonly ITimer timer;
    private volatile bool expired;

    public HandshakeDeadline(ClientTransport transport, NbdClientOptions options, CancellationToken cancellationToken)
    {
        (this.transport, this.options, this.cancellationToken) = (transport, options, cancellationToken);
        registration = cancellationToken.UnsafeRegister(static state => ((ClientTransport)state!).Abort(), transport);
        timer = options.TimeProvider.CreateTimer(
            _ =>
            {
                expired = true;
                transport.Abort();
            },
            state: null,
            options.HandshakeTimeout,
            Timeout.InfiniteTimeSpan);
    }

    public T Run<T>(Func<T> handshake)
    {
        try
        {
            T result = handshake();

            // A cancellation may have aborted the transport after the last reply. A later one must not do that.
            Dispose();
            cancellationToken.ThrowIfCancellationRequested();
            return expired ? throw Expired(inner: null) : result;
        }
        catch (Exception e) when (cancellationToken.IsCancellationRequested && e is not OperationCanceledException)
        {
            throw new OperationCanceledException("connecting to the NBD server was cancelled", e, cancellationToken);
        }
        catch (Exception e) when (expired && e is not NbdClientException { Kind: NbdClientErrorKind.Timeout })
        {
            throw Expired(e);
        }
        catch (AuthenticationException e)
        {
            throw new NbdClientException(NbdClientErrorKind.Tls, $"{options.Endpoint}: TLS failed: {e.Message}", e);
        }
        catch (Exception e) when (e is IOException or SocketException or ObjectDisposedException)
        {
            throw Unanswered(NbdClientErrorKind.Unreachable, e.Message, e);
        }
    }

    public void Dispose()
    {
        timer.Dispose();
        registration.Dispose();
    }

    private NbdClientException Expired(Exception? inner) =>
        Unanswered(NbdClientErrorKind.Timeout, $"the handshake timed out after {options.HandshakeTimeout}", inner);

    private NbdClientException Unanswered(NbdClientErrorKind kind, string reason, Exception? inner) =>
        new(kind, $"{options.Endpoint}: {reason}", inner) { IsHandshakeUnanswered = transport.WasConnected };
}
