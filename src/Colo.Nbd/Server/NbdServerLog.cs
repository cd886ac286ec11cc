using System.Net;
using Colo.Nbd.Wire;
using Microsoft.Extensions.Logging;

namespace Colo.Nbd.Server;

/// <summary>Event IDs 2000 to 2099.</summary>
internal static partial class NbdServerLog
{
    private const string Suppressed = " ({Unlogged} earlier messages about this address were suppressed)";

    [LoggerMessage(2000, LogLevel.Information, "NBD server listens on {EndPoint}")]
    public static partial void Listening(ILogger logger, EndPoint? endPoint);

    [LoggerMessage(2001, LogLevel.Warning, "NBD server could not accept a connection")]
    public static partial void AcceptFailed(ILogger logger, Exception exception);

    [LoggerMessage(2003, LogLevel.Warning, "NBD server aborts {Count} connections that did not drain within {Limit}")]
    public static partial void DrainTimedOut(ILogger logger, int count, TimeSpan limit);

    [LoggerMessage(
        2004, LogLevel.Warning, "NBD connection from {Peer} replaced an unfinished handshake. Limit per address: {Limit}" + Suppressed)]
    public static partial void HandshakeReplaced(ILogger logger, NbdPeer peer, int limit, long unlogged);

    [LoggerMessage(2005, LogLevel.Warning, "NBD server recreated its socket {EndPoint}, which was deleted")]
    public static partial void SocketRecreated(ILogger logger, EndPoint? endPoint);

    [LoggerMessage(2006, LogLevel.Error, "NBD server cannot recreate its deleted socket and keeps retrying: {Reason}")]
    public static partial void SocketNotRecreated(ILogger logger, string reason);

    [LoggerMessage(2010, LogLevel.Debug, "NBD connection {Id} from {Peer}: {Option} refused with {Reply}: {Reason}")]
    public static partial void OptionRefused(ILogger logger, long id, NbdPeer peer, NbdOption option, NbdOptionReply reply, string reason);

    [LoggerMessage(2011, LogLevel.Information, "NBD connection {Id} from {Peer} failed its handshake: {Reason}" + Suppressed)]
    public static partial void HandshakeFailed(ILogger logger, long id, NbdPeer peer, string reason, long unlogged);

    [LoggerMessage(2012, LogLevel.Information, "NBD connection {Id} from {Peer} did not finish its handshake within {Limit}" + Suppressed)]
    public static partial void HandshakeTimedOut(ILogger logger, long id, NbdPeer peer, TimeSpan limit, long unlogged);

    [LoggerMessage(2020, LogLevel.Information, "NBD connection {Id} from {Peer} uses export '{Export}' ({Format})" + Suppressed)]
    public static partial void TransmissionStarted(ILogger logger, long id, NbdPeer peer, string export, string format, long unlogged);

    [LoggerMessage(2021, LogLevel.Information, "NBD connection {Id} from {Peer} to export '{Export}' ended: {Reason}" + Suppressed)]
    public static partial void TransmissionEnded(ILogger logger, long id, NbdPeer peer, string export, string reason, long unlogged);

    [LoggerMessage(2022, LogLevel.Error, "Device of export '{Export}' threw on {Command} at {OffsetBytes}. Answered EIO")]
    public static partial void DeviceThrew(ILogger logger, string export, NbdCommand command, long offsetBytes, Exception exception);

    [LoggerMessage(2023, LogLevel.Critical, "NBD connection {Id} from {Peer} failed with an internal error")]
    public static partial void ConnectionFault(ILogger logger, long id, NbdPeer peer, Exception exception);
}

/// <summary>Rate-limits the log lines that a client can cause by connecting.</summary>
internal sealed class ConnectionLog(ILogger logger, NbdServerOptions options, TimeProvider time)
{
    // Separate limits, so that a flood of one kind does not hide another kind.
    private readonly PeerLogLimit rejected = new(time);
    private readonly PeerLogLimit accepted = new(time);
    private readonly PeerLogLimit faults = new(time);

    public void ConnectionFault(long id, NbdPeer peer, Exception exception)
    {
        if (faults.MayLog(peer.Address, out _))
        {
            NbdServerLog.ConnectionFault(logger, id, peer, exception);
        }
    }

    public void HandshakeReplaced(NbdPeer peer)
    {
        if (rejected.MayLog(peer.Address, out long unlogged))
        {
            NbdServerLog.HandshakeReplaced(logger, peer, options.MaxHandshakesPerAddress, unlogged);
        }
    }

    public void HandshakeFailed(long id, NbdPeer peer, string reason)
    {
        if (rejected.MayLog(peer.Address, out long unlogged))
        {
            // The reason may quote the peer's certificate.
            const int MaxReasonLength = 500;
            string printable = string.Concat(reason.Take(MaxReasonLength).Select(c => char.IsControl(c) ? '?' : c));
            NbdServerLog.HandshakeFailed(logger, id, peer, printable, unlogged);
        }
    }

    public void HandshakeTimedOut(long id, NbdPeer peer)
    {
        if (rejected.MayLog(peer.Address, out long unlogged))
        {
            NbdServerLog.HandshakeTimedOut(logger, id, peer, options.HandshakeTimeout, unlogged);
        }
    }

    public void TransmissionStarted(long id, NbdPeer peer, string export, string format)
    {
        if (accepted.MayLog(peer.Address, out long unlogged))
        {
            NbdServerLog.TransmissionStarted(logger, id, peer, export, format, unlogged);
        }
    }

    public void TransmissionEnded(long id, NbdPeer peer, string export, string reason)
    {
        if (accepted.MayLog(peer.Address, out long unlogged))
        {
            NbdServerLog.TransmissionEnded(logger, id, peer, export, reason, unlogged);
        }
    }
}
