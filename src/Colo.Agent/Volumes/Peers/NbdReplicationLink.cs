using Colo.Blocks;
using Colo.Nbd.Client;
using Colo.Nbd.Wire;
using Colo.Replication;

namespace Colo.Agent.Volumes;

/// <summary>
/// A primary's NBD connection to its secondary. It never reconnects by itself, because only the record says whether a secondary that was
/// disconnected is still in sync.
/// </summary>
public sealed class NbdReplicationLink : ForwardingBlockDevice, ISecondaryConnection
{
    private const string GenerationPrefix = "generation ";

    /// <summary>For the side exports. A restarted primary's guest waits this long if the secondary's disk hangs.</summary>
    private static readonly TimeSpan SideRequestTimeout = TimeSpan.FromSeconds(10);

    private readonly NbdClientDevice device;
    private readonly QmpSecondary? qmp;
    private readonly Func<string, CancellationToken, Task<NbdClientDevice>>? connectWithSuffix;
    private readonly TaskCompletionSource<string> lost = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private string? checkpointFailure;
    private LineageReport? lineage;

    private NbdReplicationLink(
        NbdClientDevice device, string peerNode, QmpSecondary? qmp,
        Func<string, CancellationToken, Task<NbdClientDevice>>? connectWithSuffix)
        : base(device)
    {
        (this.device, PeerNode, this.qmp, this.connectWithSuffix) = (device, peerNode, qmp, connectWithSuffix);
        device.StateChanged += (_, change) => Watch(change.To);
        Watch(device.State);
    }

    public string PeerNode { get; }

    public string PeerGeneration =>
        device.Export.Description is { } text && text.StartsWith(GenerationPrefix, StringComparison.Ordinal)
            ? text[GenerationPrefix.Length..]
            : "";

    public bool CarriesCheckpoints => device.SupportsCheckpoint;

    public void Push() => device.Push();

    public void CheckConnection()
    {
        if (device.IsPeerGone)
        {
            lost.TrySetResult("the connection has ended");
        }
    }

    /// <summary>Only an agent is known to accept the heartbeats.</summary>
    public void LimitSilence(TimeSpan? limit) => device.LimitSilence(connectWithSuffix is null ? null : limit);

    public Task<string> Lost => lost.Task;

    public bool HasPeerStopped => device.LastError is { Kind: NbdClientErrorKind.ServerStopped };

    public string? CheckpointFailure => checkpointFailure;

    public IReadOnlyList<long> Latencies => device.ChangeLatencies;

    public static string DescribeGeneration(string generation) => GenerationPrefix + generation;

    /// <summary>
    /// Connects, or throws <see cref="SecondaryConnectionException"/>. Checkpoints use QMP if it is given, otherwise NBD.
    /// </summary>
    internal static async Task<NbdReplicationLink> ConnectAsync(
        PeerSpec peer, string uid, long term, Func<string, NbdClientOptions> optionsFor, QmpSecondary? qmp, CancellationToken token)
    {
        bool isAgent = peer.ExportName.Length == 0 && peer.QmpAddress.Length == 0;
        string export = peer.ExportName.Length > 0 ? peer.ExportName : ReplicationExports.NameOf(uid, term);
        try
        {
            return new(
                await NbdClient.ConnectAsync(optionsFor(export), token),
                peer.Node,
                qmp,
                isAgent ? ConnectWithSuffixAsync : null);
        }
        catch (NbdClientException e)
        {
            throw new SecondaryConnectionException(
                e.Kind switch
                {
                    _ when e.IsHandshakeUnanswered => SecondaryConnectionError.Stalled,
                    NbdClientErrorKind.Unreachable or NbdClientErrorKind.Timeout => SecondaryConnectionError.Unreachable,
                    NbdClientErrorKind.Tls => SecondaryConnectionError.Tls,
                    _ => SecondaryConnectionError.Rejected,
                },
                e.Message,
                e);
        }

        Task<NbdClientDevice> ConnectWithSuffixAsync(string suffix, CancellationToken limit) =>
            NbdClient.ConnectAsync(optionsFor(export + suffix) with { RequestTimeout = SideRequestTimeout }, limit);
    }

    public ValueTask<BlockStatus> CheckpointAsync(long epoch) =>
        qmp is null ? device.CheckpointAsync(epoch) : CheckpointByQmpAsync();

    public ValueTask<BlockStatus> StoreSyncPointAsync(long number, bool settles) => device.StoreSyncPointAsync(number, settles);

    public ValueTask<BlockStatus> SendIntentAsync(BlockRange range) => device.SendIntentAsync(range);

    public ValueTask<BlockStatus> SwitchLayerAsync(long number) => device.SnapshotAsync(number);

    public async ValueTask<LineageReport?> ReadLineageAsync(CancellationToken token)
    {
        if (connectWithSuffix is not null && lineage is null)
        {
            await UseLineageAsync(
                async export => lineage = await LineageExport.ReadReportAsync(export, LengthBytes),
                $"the lineage of {PeerNode} cannot be read",
                token);
        }

        return lineage;
    }

    public ValueTask AnnounceAsync(LineageAnnouncement announcement, CancellationToken token)
    {
        lineage = null;
        return UseLineageAsync(
            export => LineageExport.AnnounceAsync(export, announcement), $"cannot announce the lineage to {PeerNode}", token);
    }

    public ValueTask AddGuestsAsync(GuestHistory guests, CancellationToken token) =>
        UseLineageAsync(export => LineageExport.AddGuestsAsync(export, guests), $"cannot send the guests to {PeerNode}", token);

    public ValueTask<IBlockDevice?> OpenChecksumsAsync(CancellationToken token) => OpenAsync(ReplicationExports.ChecksumsOf(""), token);

    public ValueTask<IBlockDevice?> OpenDigestsAsync(CancellationToken token) => OpenAsync(ReplicationExports.DigestsOf(""), token);

    public ValueTask<IBlockDevice?> OpenRepairsAsync(CancellationToken token) => OpenAsync(ReplicationExports.RepairsOf(""), token);

    public ValueTask<IBlockDevice?> OpenDamageAsync(CancellationToken token) => OpenAsync(ReplicationExports.DamageOf(""), token);

    public ValueTask<IBlockDevice?> OpenSnapshotCheckAsync(string id, CancellationToken token) =>
        OpenAsync(ReplicationExports.SnapshotCheckInfix + id, token);

    private async ValueTask UseLineageAsync(Func<IBlockDevice, Task> use, string failure, CancellationToken token)
    {
        try
        {
            await using NbdClientDevice export = await connectWithSuffix!(LineageExport.NameOf(""), token);
            await using CancellationTokenRegistration abort = token.Register(export.Abort);
            await use(export);
        }
        catch (NbdClientException e)
        {
            throw new ReplicationException(ReplicationFault.Failed, $"{failure}: {e.Message}", inner: e);
        }
    }

    private async ValueTask<IBlockDevice?> OpenAsync(string suffix, CancellationToken token)
    {
        try
        {
            return connectWithSuffix is null ? null : await connectWithSuffix(suffix, token);
        }
        catch (NbdClientException e) when (e.Refusal == NbdOptionReply.ErrorUnknown)
        {
            // The secondary lacks that snapshot, or has no checksums.
            return null;
        }
        catch (NbdClientException e)
        {
            throw new ReplicationException(ReplicationFault.Failed, $"cannot open {suffix} on {PeerNode}: {e.Message}", inner: e);
        }
    }

    private async ValueTask<BlockStatus> CheckpointByQmpAsync()
    {
        try
        {
            await qmp!.CheckpointAsync(CancellationToken.None);
            checkpointFailure = null;
            return BlockStatus.Ok;
        }
        catch (IOException e)
        {
            checkpointFailure = e.Message;
            return BlockStatus.IoError;
        }
    }

    private void Watch(NbdClientState state)
    {
        if (state is NbdClientState.Failed or NbdClientState.Closed)
        {
            lost.TrySetResult(device.LastError?.Message ?? $"the connection is {state}");
        }
    }

    internal static NbdEndpoint EndpointOf(PeerSpec peer, string export, bool tls)
    {
        const string unix = "unix:";
        if (peer.ReplicationAddress.StartsWith(unix, StringComparison.Ordinal))
        {
            return NbdEndpoint.Unix(peer.ReplicationAddress[unix.Length..], export, tls);
        }

        int colon = peer.ReplicationAddress.LastIndexOf(':');
        return NbdEndpoint.Tcp(
            peer.ReplicationAddress[..colon].Trim('[', ']'),
            int.Parse(peer.ReplicationAddress.AsSpan(colon + 1), System.Globalization.CultureInfo.InvariantCulture),
            export,
            tls);
    }
}
