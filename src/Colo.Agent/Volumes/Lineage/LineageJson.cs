using System.Text.Json;
using System.Text.Json.Serialization;
using Colo.Contracts;
using Colo.Replication;

namespace Colo.Agent.Volumes;

internal static class LineageJson
{
    /// <summary>The longest list in a report of the previous release.</summary>
    private const int MaxRecentListed = 2 * ExtentBitmap.MaxListed;

    /// <summary>The longest name of a node in Kubernetes. The other names here are shorter.</summary>
    private const int MaxNameLength = 253;

    /// <summary>Never reached by counting. A peer cannot make the number overflow.</summary>
    private const long MaxSyncPoint = long.MaxValue / 2;

    public static byte[] Write(LineageRecord record, long diskBytes)
    {
        ExtentBitmap? suspects = ExtentBitmap.IfTooManyToList(record.Suspects, diskBytes);
        ExtentBitmap? atRisk = ExtentBitmap.IfTooManyToList(record.AtRisk, diskBytes);
        StoredLineage stored = ToStored(record) with
        {
            Suspects = suspects is null ? [.. ExtentBitmap.ToListed(record.Suspects, diskBytes)] : [],
            SuspectBitmap = suspects,
            AtRisk = atRisk is null ? [.. ExtentBitmap.ToListed(record.AtRisk, diskBytes)] : [],
            AtRiskBitmap = atRisk,
        };
        return JsonSerializer.SerializeToUtf8Bytes(stored, LineageJsonContext.Default.StoredLineage);
    }

    /// <exception cref="JsonException">The JSON is invalid or of a newer version.</exception>
    public static LineageRecord Read(ReadOnlySpan<byte> json, long diskBytes)
    {
        StoredLineage stored = ReadStored(json);
        return FromStored(stored) with
        {
            Suspects = FromStored(stored.Suspects, stored.SuspectBitmap, diskBytes),
            AtRisk = FromStored(stored.AtRisk, stored.AtRiskBitmap, diskBytes),
        };
    }

    /// <summary>Omits the record's extents, which the peer does not need.</summary>
    public static byte[] Write(LineageReport report, long diskBytes)
    {
        ExtentBitmap? recent = ExtentBitmap.IfTooManyToList(report.RecentExtents, diskBytes);
        StoredLineage stored = ToStored(report.Record) with
        {
            RecentExtents = recent is null ? [.. ExtentBitmap.ToListed(report.RecentExtents, diskBytes)] : [],
            RecentBitmap = recent,
            TakesIntents = true,
            ChecksAllData = report.ChecksAllData,
        };
        return JsonSerializer.SerializeToUtf8Bytes(stored, LineageJsonContext.Default.StoredLineage);
    }

    /// <summary>Reads a report without its bitmap.</summary>
    /// <exception cref="JsonException">The JSON is invalid or of a newer version.</exception>
    public static LineageReport ReadReport(ReadOnlySpan<byte> json, long diskBytes)
    {
        StoredLineage stored = ReadStored(json);
        IReadOnlyList<int> recent = FromStored(stored.RecentExtents ?? [], stored.RecentBitmap, diskBytes);
        return stored is { SyncPoint: >= 0 and <= MaxSyncPoint, RecentExtents: not { Count: > MaxRecentListed } }
            ? new(FromStored(stored), Dirty: null)
            {
                RecentExtents = recent,
                ChecksAllData = stored.ChecksAllData,
            }
            : throw new JsonException($"a report needs a valid sync point and a list of at most {MaxRecentListed} extents");
    }

    public static byte[] Write(LineageAnnouncement message) => JsonSerializer.SerializeToUtf8Bytes(
        new StoredAnnouncement(
            message.Term.Value, message.From.Value, message.To.Value, message.IsEqual, message.PrimaryNode,
            [.. message.History.Select(id => id.Value)], ToStored(message.Copies), message.SyncPoint,
            message.Losses.Count, message.Losses.LastUnrecovered, ToStored(message.Guests), message.ForcedTerm,
            message.Reported?.Life, message.Reported?.Writes ?? 0, message.Losses.AcceptedDisk.Value),
        LineageJsonContext.Default.StoredAnnouncement);

    public static LineageAnnouncement ReadAnnouncement(ReadOnlySpan<byte> json)
    {
        StoredAnnouncement message = JsonSerializer.Deserialize(json, LineageJsonContext.Default.StoredAnnouncement)
            ?? throw new JsonException("null");
        return message is { Term: >= 1, PrimaryNode.Length: <= MaxNameLength, SyncPoint: >= 0 and <= MaxSyncPoint }
            && message.To != Guid.Empty && message.ReportedLife is not null
            && message.History is not { Count: > LineageRecord.MaxHistory + 1 }
            && message.Copies is not { Count: > LineageRecord.MaxCopies }
            ? new(new(message.Term), new(message.From), new(message.To), message.IsEqual, message.PrimaryNode)
            {
                ForcedTerm = message.ForcedTerm,
                History = [.. (message.History ?? []).Select(id => new GenerationId(id))],
                Copies = FromStored(message.Copies ?? []),
                SyncPoint = message.SyncPoint,
                Losses = new(message.CacheLosses, message.LastUnrecoveredLoss) { AcceptedDisk = new(message.AcceptedDisk) },
                Guests = FromStored(message.Guests),
                Reported = new(message.ReportedLife, message.ReportedWrites),
            }
            : throw new JsonException("an announcement needs a term, a node, a generation ID, a report and a history of limited length");
    }

    public static byte[] Write(GuestHistory guests) =>
        JsonSerializer.SerializeToUtf8Bytes(ToStored(guests), LineageJsonContext.Default.StoredGuests);

    public static GuestHistory ReadGuests(ReadOnlySpan<byte> json) =>
        FromStored(JsonSerializer.Deserialize(json, LineageJsonContext.Default.StoredGuests));

    private static StoredLineage ReadStored(ReadOnlySpan<byte> json) =>
        LineageMigration.ToCurrent(
            JsonSerializer.Deserialize(json, LineageJsonContext.Default.StoredLineage) ?? throw new JsonException("null"));

    private static IReadOnlyList<int> FromStored(IReadOnlyList<int> listed, ExtentBitmap? bitmap, long diskBytes) =>
        (bitmap is null ? ExtentBitmap.FromListed(listed, diskBytes) : bitmap.ExtentsOf(diskBytes))
        ?? throw new JsonException($"the extents do not fit a disk of {diskBytes} bytes");

    private static StoredGuests ToStored(GuestHistory guests) =>
        new(ToStored(guests.Newest), ToStored(guests.OfOtherNode), guests.Token, guests.RevokedBelow, guests.DroppedFollower);

    private static StoredWriter? ToStored(WritingGuest? writer) => writer is null ? null : new(writer.Node, writer.Ticket.ToString());

    private static GuestHistory FromStored(StoredGuests? guests) => guests is null
        ? default
        : new(FromStored(guests.Newest), FromStored(guests.OfOtherNode), guests.Token)
        {
            RevokedBelow = guests.RevokedBelow,
            DroppedFollower = guests.DroppedFollower,
        };

    private static WritingGuest? FromStored(StoredWriter? writer) =>
        writer is null ? null
        : writer is { Node.Length: <= MaxNameLength, Ticket: { } text } && GuestTicket.Parse(text) is { } ticket ? new(writer.Node, ticket)
        : throw new JsonException("a guest needs a node name of limited length and a ticket");

    private static IReadOnlyList<StoredCopy> ToStored(IReadOnlyList<OtherCopy> copies) =>
        [.. copies.Select(c => new StoredCopy(c.Node, c.Content.Value, c.LeftAt))];

    private static IReadOnlyList<OtherCopy> FromStored(IReadOnlyList<StoredCopy> copies) =>
        copies.All(c => c is { Node.Length: <= MaxNameLength })
            ? [.. copies.Select(c => new OtherCopy(c.Node, new(c.Content), c.LeftAt))]
            : throw new JsonException("the node name of a copy is missing or too long");

    private static StoredLineage ToStored(LineageRecord lineage) => new()
    {
        Version = StoredLineage.CurrentVersion,
        Term = lineage.Term,
        ForcedTerm = lineage.ForcedTerm,
        Current = lineage.Current.Value,
        Base = lineage.Base.Value,
        Target = lineage.Target.Value,
        History = [.. lineage.History.Select(id => id.Value)],
        Copies = ToStored(lineage.Copies),
        Recorded = lineage.Recorded.Value,
        Attached = lineage.Attached,
        ServedAlone = lineage.ServedAlone,
        MayMissWrites = lineage.MayMissWrites,
        CacheLosses = lineage.Losses.Count,
        LastUnrecoveredLoss = lineage.Losses.LastUnrecovered,
        AcceptedDisk = lineage.Losses.AcceptedDisk.Value,
        Guests = ToStored(lineage.Guests),
        HadContent = lineage.HadContent,
        SyncPoint = lineage.SyncPoint,
        IsRolledBack = lineage.IsRolledBack,
        NeedsVerify = lineage.NeedsVerify,
        HasPendingRepair = lineage.HasPendingRepair,
        HasNewLife = lineage.HasNewLife,
        HasRebooted = lineage.HasRebooted,
        LostLife = lineage.LostLife,
        HasInterruptedFlush = lineage.HasInterruptedFlush,
        Life = lineage.Life,
        PeerNode = lineage.PeerNode,
        PeerLife = lineage.PeerLife,
        FurtherPeers = lineage.FurtherPeers is [] ? null : lineage.FurtherPeers,
        PeerSyncPoint = lineage.PeerSyncPoint,
        SyncPointBeforeResync = lineage.SyncPointBeforeResync,
        BeforeRejoin = lineage.UnchangedSince.Value,
        BeforeResync = [.. lineage.BeforeResync.Select(id => id.Value)],
        Writes = lineage.Writes,
    };

    private static LineageRecord FromStored(StoredLineage lineage) => IsComplete(lineage)
        ? new()
        {
            Term = lineage.Term,
            ForcedTerm = lineage.ForcedTerm,
            Current = new(lineage.Current),
            Base = new(lineage.Base),
            Target = new(lineage.Target),
            History = [.. lineage.History.Select(id => new GenerationId(id))],
            Copies = FromStored(lineage.Copies),
            Recorded = new(lineage.Recorded),
            Attached = lineage.Attached,
            ServedAlone = lineage.ServedAlone == true,
            MayMissWrites = lineage.MayMissWrites,
            Losses = new(lineage.CacheLosses, lineage.LastUnrecoveredLoss) { AcceptedDisk = new(lineage.AcceptedDisk) },
            Guests = FromStored(lineage.Guests),
            HadContent = lineage.HadContent,
            SyncPoint = lineage.SyncPoint,
            IsRolledBack = lineage.IsRolledBack,
            NeedsVerify = lineage.NeedsVerify,
            HasPendingRepair = lineage.HasPendingRepair,
            HasNewLife = lineage.HasNewLife,
            HasRebooted = lineage.HasRebooted,
            LostLife = lineage.LostLife,
            HasInterruptedFlush = lineage.HasInterruptedFlush,
            Life = lineage.Life,
            PeerNode = lineage.PeerNode,
            PeerLife = lineage.PeerLife,
            FurtherPeers =
            [
                .. (lineage.FurtherPeers ?? [lineage.NextPeer!]).Take(VolumeRecord.MaxSecondaries)
                    .Where(peer => peer is { Node.Length: <= MaxNameLength, Life.Length: <= MaxNameLength }),
            ],
            PeerSyncPoint = lineage.PeerSyncPoint,
            SyncPointBeforeResync = lineage.SyncPointBeforeResync,
            UnchangedSince = new(lineage.BeforeRejoin),
            BeforeResync = [.. lineage.BeforeResync.Select(id => new GenerationId(id))],
            Writes = lineage.Writes,
        }
        : throw new JsonException($"version {lineage.Version} with {lineage.History?.Count ?? 0} generations, or a field is missing");

    /// <summary>The JSON reader enforces neither non-null properties nor lengths.</summary>
    private static bool IsComplete(StoredLineage lineage) =>
        lineage is { Version: StoredLineage.CurrentVersion, Suspects: not null, AtRisk: not null, Writes: >= 0 }
        && lineage is { Life.Length: <= MaxNameLength, PeerNode.Length: <= MaxNameLength, PeerLife.Length: <= MaxNameLength }
        && lineage.BeforeResync.Count <= LineageRecord.MaxHistory + 1
        && lineage is { History.Count: <= LineageRecord.MaxHistory + 1, Copies.Count: <= LineageRecord.MaxCopies };
}

internal sealed record StoredLineage
{
    public const int CurrentVersion = 2;

    public required int Version { get; init; }

    public long Term { get; init; }

    public long ForcedTerm { get; init; }

    public Guid Current { get; init; }

    public Guid Base { get; init; }

    public Guid Target { get; init; }

    public IReadOnlyList<Guid> History { get; init; } = [];

    public IReadOnlyList<StoredCopy> Copies { get; init; } = [];

    public Guid Recorded { get; init; }

    public bool Attached { get; init; }

    /// <summary>Null only before <see cref="LineageMigration"/>.</summary>
    public bool? ServedAlone { get; init; }

    public bool HasNewLife { get; init; }

    public bool HasRebooted { get; init; }

    public bool HasInterruptedFlush { get; init; }

    public bool MayMissWrites { get; init; }

    public long CacheLosses { get; init; }

    public long LastUnrecoveredLoss { get; init; }

    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingDefault)]
    public Guid AcceptedDisk { get; init; }

    public StoredGuests? Guests { get; init; }

    public bool HadContent { get; init; }

    public long SyncPoint { get; init; }

    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingDefault)]
    public bool IsRolledBack { get; init; }

    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingDefault)]
    public bool NeedsVerify { get; init; }

    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingDefault)]
    public bool HasPendingRepair { get; init; }

    public IReadOnlyList<int> Suspects { get; init; } = [];

    public IReadOnlyList<int> AtRisk { get; init; } = [];

    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public ExtentBitmap? SuspectBitmap { get; init; }

    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public ExtentBitmap? AtRiskBitmap { get; init; }

    public string Life { get; init; } = "";

    public string LostLife { get; init; } = "";

    public string PeerNode { get; init; } = "";

    public string PeerLife { get; init; } = "";

    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public IReadOnlyList<FurtherPeer>? FurtherPeers { get; init; }

    /// <summary>Version 0.1 stored its only further peer here.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public FurtherPeer? NextPeer { get; init; }

    public long PeerSyncPoint { get; init; }

    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingDefault)]
    /// <summary>The stored name of <see cref="LineageRecord.UnchangedSince"/>.</summary>
    public Guid BeforeRejoin { get; init; }

    public IReadOnlyList<Guid> BeforeResync { get; init; } = [];

    public long SyncPointBeforeResync { get; init; }

    /// <summary>Only in a report.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public IReadOnlyList<int>? RecentExtents { get; init; }

    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public ExtentBitmap? RecentBitmap { get; init; }

    /// <summary>True in every report. Without it, a primary of version 0.1 sends no intents.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingDefault)]
    public bool TakesIntents { get; init; }

    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingDefault)]
    public bool ChecksAllData { get; init; }

    public long Writes { get; init; }
}

internal sealed record StoredCopy(string Node, Guid Content, long LeftAt = 0);

internal sealed record StoredAnnouncement(
    long Term, Guid From, Guid To, bool IsEqual, string PrimaryNode,
    IReadOnlyList<Guid>? History = null, IReadOnlyList<StoredCopy>? Copies = null, long SyncPoint = 0,
    long CacheLosses = 0, long LastUnrecoveredLoss = 0, StoredGuests? Guests = null, long ForcedTerm = 0,
    string? ReportedLife = null, long ReportedWrites = 0, Guid AcceptedDisk = default);

internal sealed record StoredGuests(
    StoredWriter? Newest, StoredWriter? OfOtherNode, long Token, long RevokedBelow = 0, long DroppedFollower = 0);

internal sealed record StoredWriter(string Node, string Ticket);

[JsonSourceGenerationOptions(PropertyNamingPolicy = JsonKnownNamingPolicy.CamelCase)]
[JsonSerializable(typeof(StoredLineage))]
[JsonSerializable(typeof(StoredAnnouncement))]
[JsonSerializable(typeof(StoredGuests))]
internal sealed partial class LineageJsonContext : JsonSerializerContext;
