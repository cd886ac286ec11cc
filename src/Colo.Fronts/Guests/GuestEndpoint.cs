using System.Collections.Concurrent;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Nbd.Server;
using Colo.Replication;
using Microsoft.Extensions.Logging;

namespace Colo.Fronts;

/// <summary>The export of one volume for the guests that connect to this node. Each connection gets a <see cref="GuestFront"/>.</summary>
public sealed class GuestEndpoint
{
    /// <summary>The connections share a read of the record that is this recent. A guest has up to 16.</summary>
    private static readonly TimeSpan RecordReuse = TimeSpan.FromMilliseconds(50);

    private readonly FrontRecord records;
    private readonly DiskShape shape = new();
    private readonly NbdExport trigger;
    private readonly NbdExport empty;
    private readonly Lock guard = new();
    private readonly List<(PrimaryLink Link, long Term)> links = [];
    private (Task<RecordAnswer> Answer, long StartedAt)? reading;
    private volatile VolumeRecord? lastRecord;
    private long group;
    private long handedOverTo;

    /// <summary>The highest term of a link so far.</summary>
    private long highestTerm;

    /// <param name="follows">False: guests are served only while this node is the primary.</param>
    /// <param name="disconnected">Called after each connection. Must not throw.</param>
    public GuestEndpoint(VolumeId volume, FrontRecord records, GuestNode node, bool follows, Action? disconnected = null)
    {
        (Volume, this.records, Node, Follows, group) = (volume, records, node, follows, node.NewId());
        Limiter = new(node.Time);
        Export = new(volume.Uid, shape)
        {
            Description = $"{volume.Namespace}/{volume.Name}",
            DisconnectsOnShutdown = true,
            Open = OpenAsync,
            Disconnected = _ => disconnected?.Invoke(),
        };
        trigger = new($"{volume.Uid}/trigger", new DiskShape { LengthBytes = TriggerImage.Bytes }) { Open = OpenTriggerAsync };
        empty = new($"{volume.Uid}/empty", new DiskShape());
    }

    public VolumeId Volume { get; }

    public GuestNode Node { get; }

    public bool Follows { get; }

    public NbdExport Export { get; }

    /// <summary>The connections that have neither ended nor failed, by their ID.</summary>
    public ConcurrentDictionary<long, GuestFront> Fronts { get; } = new();

    /// <summary>The changes of all connections, because a flush on one connection covers those of the others.</summary>
    internal UnflushedChanges Unflushed { get; } = new();

    internal RequestLimiter Limiter { get; }

    /// <summary>
    /// A random ID. The NBD server protects the connections of one export from each other's late requests, so a fence spares the links
    /// that were opened in the current group.
    /// </summary>
    public long Group => Interlocked.Read(ref group);

    /// <summary>The token of the last handover through this endpoint, or 0.</summary>
    internal long HandedOverTo => Interlocked.Read(ref handedOverTo);

    /// <summary>Call this when requests of an ended connection may still be on their way to the primary.</summary>
    public void BeginNewGroup() => Interlocked.Exchange(ref group, Node.NewId());

    /// <summary>Queries the primary for the size of the disk, and whether it admits a guest. A secondary VM needs no primary.</summary>
    public async ValueTask<NbdExportAnswer> FindAsync(GuestExportName name, bool isTcp, CancellationToken token)
    {
        bool isRequest = name.Kind is GuestKind.Drop or GuestKind.Handover or GuestKind.Arrival;
        try
        {
            if (name.Kind is GuestKind.Trigger or GuestKind.Secondary or GuestKind.Takeover
                && await FindForFollowerAsync(name, token) is { } answer)
            {
                return answer;
            }

            GuestPurpose purpose = isTcp ? GuestPurpose.OpenOverTcp : name.Purpose;
            PrimaryTerm primary = await FindPrimaryAsync(token);
            await using PrimaryLink link = await ConnectAsync(primary, Node.NewId(), purpose, name.AsNewConnection, token);
            (shape.LengthBytes, shape.Capabilities) = (Math.Max(shape.LengthBytes, link.LengthBytes), link.Capabilities);
            if (name.Kind is GuestKind.Handover or GuestKind.Arrival)
            {
                Node.Notes?.Write(Volume.Uid, new(link.Cache, primary.Term, Node.Name));
                Interlocked.Exchange(ref handedOverTo, name.Token);
            }

            return NbdExportAnswer.Serve(isRequest ? empty : Export);
        }
        catch (IOException e)
        {
            return Refusal(e.Message, mayRetry: isRequest || name.Kind == GuestKind.Takeover);
        }
        catch (VolumeFaultException e)
        {
            return Refusal(e.Message, mayRetry: e.Kind == VolumeFaultKind.Unavailable);
        }
    }

    /// <summary>A primary on this node needs no record. The last record is used while there is no answer.</summary>
    /// <exception cref="IOException">The primary is unknown, or the record admits no guest on this node.</exception>
    public async Task<PrimaryTerm> FindPrimaryAsync(CancellationToken token)
    {
        if (Node.LocalTermOf(Volume.Uid) is { } term && term >= Interlocked.Read(ref highestTerm))
        {
            return new(Node.Name, term);
        }

        if (!Follows)
        {
            throw new IOException($"node {Node.Name} is not the primary of the volume");
        }

        RecordAnswer answer = await ReadRecordAsync().WaitAsync(token);
        VolumeRecord record = (answer.IsDeleted ? null : lastRecord)
            ?? throw new IOException(
                $"the record of {Volume.Namespace}/{Volume.Name} cannot be read: {answer.Failure ?? "it does not exist"}");
        if (answer.Record is not null && Export.Connections.Count == 0)
        {
            // A record that was restored can have a lower term. That must not keep new guests out for good.
            lock (guard)
            {
                highestTerm = Math.Min(highestTerm, record.Term);
            }
        }

        return RefusalBy(record) is { } refusal ? throw new IOException(refusal) : new(record.Primary, record.Term);
    }

    /// <summary>
    /// Ends the links of lower terms before it returns. Otherwise one connection of a guest could read from a former primary what another
    /// has overwritten on the new one.
    /// </summary>
    /// <exception cref="IOException">The primary is unreachable or refuses the guest, or a link of a higher term has existed.</exception>
    public async Task<PrimaryLink> ConnectAsync(
        PrimaryTerm primary, long connection, GuestPurpose purpose, (GuestTicket Ticket, bool HasChanged) past, CancellationToken token)
    {
        string replaced = $"the primary of term {primary.Term} on {primary.Node} was replaced";
        if (primary.Term < Interlocked.Read(ref highestTerm))
        {
            throw new IOException(replaced);
        }

        PrimaryLink link = await Node.ConnectAsync(
            new(Volume, primary, Node.Name, connection, Group, purpose) { Ticket = past.Ticket, HasChanged = past.HasChanged }, token);
        List<(PrimaryLink Link, long Term)> outdated;
        long highest;
        lock (guard)
        {
            highest = highestTerm = Math.Max(highestTerm, primary.Term);
            links.Add((link, primary.Term));
            outdated = links.FindAll(other => other.Term < highest);
        }

        _ = ForgetWhenEndedAsync(link);
        outdated.ForEach(other => other.Link.End($"another connection has reached the primary of term {highest}"));
        if (primary.Term < highest)
        {
            await link.DisposeAsync();
            throw new IOException(replaced);
        }

        return link;
    }

    /// <summary>Returns the error of a request when the guest can bear it.</summary>
    public async ValueTask<BlockStatus> FailAsync(INbdClientConnection client, BlockStatus error)
    {
        if (Node.AnnounceErrorAsync is { } announceAsync && GuestExportName.Parse(client.ExportName).Token is > 0 and var token)
        {
            await announceAsync(Volume.Uid, token);
        }

        return error;
    }

    /// <summary>The primary checks the same. This check distinguishes a guest that must leave from one that should wait.</summary>
    public string? RefusalBy(VolumeRecord record) =>
        GuestRefusal.ByConsumers(record) ?? GuestRefusal.OfNode(record, Node.Name, Node.ServesAllVolumes);

    /// <summary>Returns a record that shows the failovers from a guest's former term to this primary. Null: there were none.</summary>
    /// <exception cref="IOException">There is no such record now.</exception>
    public async Task<VolumeRecord?> RecordSinceAsync(long formerTerm, PrimaryTerm primary, CancellationToken token)
    {
        if (primary.Term <= formerTerm)
        {
            return primary.Term == formerTerm
                ? null
                : throw new IOException($"the guest has used term {formerTerm}, so the primary of term {primary.Term} is outdated");
        }

        VolumeRecord? record = lastRecord?.Term >= primary.Term ? lastRecord : (await ReadRecordAsync().WaitAsync(token)).Record;
        return record?.Term >= primary.Term ? record : throw new IOException($"the record of term {primary.Term} cannot be read");
    }

    /// <summary>Never throws.</summary>
    public Task<RecordAnswer> ReadRecordAsync()
    {
        lock (guard)
        {
            if (reading is not { } last || (last.Answer.IsCompleted && Node.Time.GetElapsedTime(last.StartedAt) >= RecordReuse))
            {
                reading = (Task.Run(ReadNowAsync), Node.Time.GetTimestamp());
            }

            return reading.Value.Answer;
        }
    }

    private static NbdExportAnswer Refusal(string reason, bool mayRetry)
    {
        string text = Printable.Of(reason, VolumeStatus.MaxTextLength);
        return mayRetry ? NbdExportAnswer.Unavailable(text) : NbdExportAnswer.RefusedByPolicy(text);
    }

    /// <summary>Null if the VM may have taken over. The primary then decides.</summary>
    private async Task<NbdExportAnswer?> FindForFollowerAsync(GuestExportName name, CancellationToken token)
    {
        if (name.Kind == GuestKind.Trigger)
        {
            return await RequireReplica().FollowRefusalAsync(name.Token, token) is { } refusal
                ? Refusal(refusal, mayRetry: false)
                : NbdExportAnswer.Serve(trigger);
        }

        if (name.Kind == GuestKind.Takeover)
        {
            await RequireReplica().TakeOverAsync(name.Token, token);
        }

        if (FollowerOf(name)?.OpenView() is not { } view)
        {
            return null;
        }

        (shape.LengthBytes, shape.Capabilities) = (Math.Max(shape.LengthBytes, view.LengthBytes), FollowerFront.CapabilitiesOf(view));
        return NbdExportAnswer.Serve(Export);
    }

    private async Task<IClientDevice> OpenAsync(INbdClientConnection client, CancellationToken token) =>
        FollowerOf(GuestExportName.Parse(client.ExportName)) is { } follower
            ? new FollowerFront(this, client, follower)
            : await GuestFront.OpenAsync(this, client, isInHandshake: true, token);

    private async Task<IClientDevice> OpenTriggerAsync(INbdClientConnection client, CancellationToken token)
    {
        try
        {
            return new TriggerDevice(await RequireReplica().FollowAsync(GuestExportName.Parse(client.ExportName).Token, token));
        }
        catch (VolumeFaultException e)
        {
            throw new IOException(e.Message, e);
        }
    }

    private Follower? FollowerOf(GuestExportName name) =>
        name.Kind == GuestKind.Secondary ? Node.ReplicaOf(Volume.Uid)?.FollowerOf(name.Token) : null;

    private Replica RequireReplica() =>
        Node.ReplicaOf(Volume.Uid) ?? throw new VolumeFaultException(VolumeFaultKind.NotFound, $"node {Node.Name} has no replica");

    private async Task ForgetWhenEndedAsync(PrimaryLink link)
    {
        await link.Ended;
        lock (guard)
        {
            links.RemoveAll(other => other.Link == link);
        }
    }

    private async Task<RecordAnswer> ReadNowAsync()
    {
        RecordAnswer answer = await records.ReadAsync(CancellationToken.None);
        lastRecord = answer.Record ?? lastRecord;
        return answer;
    }

    /// <summary>The disk's properties for the handshake. The requests go to its front.</summary>
    private sealed class DiskShape : IBlockDevice
    {
        private static ValueTask<BlockStatus> Unsupported => new(BlockStatus.NotSupported);

        public long LengthBytes { get; set; }

        public DeviceCapabilities Capabilities { get; set; } = new();

        public ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination) => Unsupported;

        public ValueTask<BlockStatus> WriteAsync(long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags) => Unsupported;

        public ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags) => Unsupported;

        public ValueTask<BlockStatus> DiscardAsync(BlockRange range, RequestFlags flags) => Unsupported;

        public ValueTask<BlockStatus> GetExtentsAsync(BlockRange range, IList<BlockExtent> extents, int maxExtents) => Unsupported;

        /// <summary>A primary flushes by itself when it is closed.</summary>
        public ValueTask<BlockStatus> FlushAsync() => Unsupported;

        public ValueTask DisposeAsync() => ValueTask.CompletedTask;
    }
}

/// <summary>The node of a guest's endpoint.</summary>
/// <param name="LocalTermOf">The term in which this node serves the volume with that UID as primary, or null.</param>
/// <param name="ConnectAsync">Throws <see cref="IOException"/> if the primary is unreachable or refuses the guest.</param>
public sealed record GuestNode(
    string Name,
    Func<string, long?> LocalTermOf,
    Func<GuestTarget, CancellationToken, Task<PrimaryLink>> ConnectAsync,
    TimeProvider Time,
    ILogger Log)
{
    /// <summary>Also those without a replica here.</summary>
    public bool ServesAllVolumes { get; init; }

    /// <summary>The replica of the volume with that UID on this node, or null.</summary>
    public Func<string, Replica?> ReplicaOf { get; init; } = _ => null;

    /// <summary>Null: a guest that reconnects with its token counts as a new one.</summary>
    public GuestNotes? Notes { get; init; }

    /// <summary>Null: a guest that reconnects without a token counts as a new one.</summary>
    public ConnectionNotes? ConnectionNotes { get; init; }

    /// <summary>Notifies the keeper of the VM with that disk UID and fencing token. Must not throw.</summary>
    public Func<string, long, Task>? AnnounceErrorAsync { get; init; }

    /// <summary>Must not repeat the IDs of an earlier agent of this node.</summary>
    public Func<long> NewId { get; init; } = () => Random.Shared.NextInt64(GuestFence.MaxGroup);
}
