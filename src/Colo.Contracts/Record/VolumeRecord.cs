using System.Text.Json;
using System.Text.Json.Serialization;

namespace Colo.Contracts;

/// <summary>
/// Decides which node may write to a volume in which term, and whether the secondary may take over. Operator and agents change it only by
/// compare-and-swap through an <see cref="IVolumeRecordStore"/>. The constructor rejects impossible states.
/// </summary>
public sealed partial record VolumeRecord
{
    /// <summary>A live migration needs the volume on two nodes.</summary>
    public const int MaxConsumers = 2;

    /// <summary>An ID is a GUID of 32 hexadecimal digits. The bound leaves room for another format.</summary>
    internal const int MaxRecordIdLength = 64;

    [JsonConstructor]
    public VolumeRecord(
        string uid, long term, string primary, string secondary, SecondaryState secondaryState, long revision = 0,
        string recordId = "", bool initialized = false, string content = "", IReadOnlyList<VolumeConsumer>? consumers = null,
        long minSizeBytes = 0)
    {
        VolumeRecordFile.ValidateUid(uid);
        ArgumentOutOfRangeException.ThrowIfLessThan(term, 1);
        ArgumentOutOfRangeException.ThrowIfNegative(revision);
        if (minSizeBytes is < 0 or > VolumeRules.MaxSizeBytes || minSizeBytes % VolumeRules.GrainBytes != 0)
        {
            throw new ArgumentOutOfRangeException(
                nameof(minSizeBytes), minSizeBytes, $"allowed: a multiple of {VolumeRules.GrainBytes} up to {VolumeRules.MaxSize}");
        }

        ArgumentException.ThrowIfNullOrEmpty(primary);
        ArgumentNullException.ThrowIfNull(secondary);
        RequireId(recordId, "record ID", nameof(recordId));
        RequireId(content, "content", nameof(content));

        if (secondaryState is < SecondaryState.None or > SecondaryState.Stale)
        {
            throw new ArgumentOutOfRangeException(nameof(secondaryState), secondaryState, "allowed: None, Syncing, InSync, Stale");
        }

        if (secondary.Length == 0 && secondaryState != SecondaryState.None)
        {
            throw new ArgumentException("a state other than None needs the secondary's name", nameof(secondary));
        }

        if (string.Equals(primary, secondary, StringComparison.Ordinal))
        {
            throw new ArgumentException("primary and secondary are the same node", nameof(secondary));
        }

        Uid = uid;
        Term = term;
        Primary = primary;
        Secondary = secondary;
        SecondaryState = secondaryState;
        Revision = revision;
        RecordId = recordId;
        Initialized = initialized;
        Content = content;
        MinSizeBytes = minSizeBytes;
        Consumers = consumers ?? [];
        RequireCompatible(Consumers);
    }

    public string Uid { get; }

    public long Term { get; init; }

    /// <summary>Name of the only node that may acknowledge writes under <see cref="Term"/>.</summary>
    public string Primary { get; init; }

    public string Secondary { get; init; }

    public SecondaryState SecondaryState { get; init; }

    /// <summary>The secondary that was added to take the place of another one, or empty. Only the control plane uses it.</summary>
    public string NextSecondary { get; init => field = value ?? ""; } = "";

    /// <summary>The store increases this with each change. 0 means that the record is not stored yet.</summary>
    public long Revision { get; init; }

    /// <summary>A random ID that distinguishes this record from a later one. Empty if the first release wrote it.</summary>
    public string RecordId { get; init; }

    /// <summary>
    /// The first primary has created its disk, so a guest may have written to it. From then on, a primary is never created empty. False
    /// is reliable only if <see cref="RecordId"/> is set.
    /// </summary>
    public bool Initialized { get; init; }

    /// <summary>
    /// The generation ID of both replicas when the secondary was last recorded InSync, or empty if unknown. A node may return with an
    /// older replica, because its pool was unmounted or restored from a snapshot. That replica never had this ID and must not serve.
    /// </summary>
    public string Content { get; init; }

    /// <summary>
    /// The size that the volume grows or has grown to, or 0. It is recorded before any replica grows, and never falls. A smaller replica
    /// grows when it is prepared or promoted. So no failover yields a smaller disk than a guest has seen.
    /// </summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingDefault)]
    public long MinSizeBytes { get; init; }

    /// <summary>
    /// The last term that may have begun without some acknowledged writes, or 0. A guest that was served in an earlier term
    /// gets errors instead of following the primary.
    /// </summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingDefault)]
    public long RollbackTerm { get; init; }

    /// <summary>The nodes that may use the volume through a front, oldest grant first. Only the control plane changes them.</summary>
    public IReadOnlyList<VolumeConsumer> Consumers
    {
        get;
        init => field = new ValueList<VolumeConsumer>(value.OrderBy(c => c?.Token).ThenBy(c => c?.Node, StringComparer.Ordinal));
    }

    /// <summary>Null if the volume started empty.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public VolumeFill? Fill { get; init; }

    /// <summary>No guest or consumer may use the disk yet.</summary>
    [JsonIgnore]
    public bool AwaitsFill => Fill is { State: not FillState.Complete };

    [JsonIgnore]
    public bool AwaitsRevert => AwaitsFill && Fill!.Revert is not null;

    /// <summary>No guest has ever used the disk, so the source still has all its content.</summary>
    [JsonIgnore]
    public bool AwaitsFirstFill => AwaitsFill && !AwaitsRevert;

    /// <summary>
    /// A primary must not be created empty. The first release did not store <see cref="Initialized"/>, but a second term or a secondary
    /// that was in sync implies it. Only a first fill can start again on an empty disk, in a later term.
    /// </summary>
    [JsonIgnore]
    public bool MayHoldData =>
        Initialized || (Term > 1 && !AwaitsFirstFill) || SecondaryState is SecondaryState.InSync or SecondaryState.Stale;

    public static string NewRecordId() => Guid.NewGuid().ToString("N");

    public VolumeConsumer? ConsumerOn(string node) => Consumers.FirstOrDefault(consumer => consumer.Node == node);

    /// <param name="successor">The new primary. It is a secondary in sync, unless a user forces an older replica into service.</param>
    /// <param name="former">
    /// State of the former primary. It may stay InSync, because the new primary records Stale before it acknowledges an unreplicated
    /// write.
    /// </param>
    /// <param name="isForced">A user accepts an older replica.</param>
    /// <param name="point">The state that the successor serves.</param>
    /// <remarks>A takeover that may discard acknowledged writes revokes the consumers. Their caches would contradict the disk.</remarks>
    public VolumeRecord TakenOver(
        string successor, SecondaryState former, bool isForced = false, RecoveryPoint point = RecoveryPoint.LatestWrite)
    {
        bool discards = isForced || point == RecoveryPoint.LastCheckpoint;

        // An older replica outside the record takes the place of the first secondary.
        IEnumerable<SecondaryCopy> others = (discards ? WithoutCandidates() : this).Secondaries
            .Where(copy => copy.Node != (ReplicatesTo(successor) ? successor : Secondary));
        return WithSecondaries([new(Primary, former), .. others]) with
        {
            Term = Term + 1,
            Primary = successor,
            NextSecondary = NextSecondary == successor || (NextSecondary == Secondary && !ReplicatesTo(successor)) ? "" : NextSecondary,
            RollbackTerm = discards ? Term + 1 : RollbackTerm,
            Content = isForced ? "" : Content,
            Consumers = discards ? [] : Consumers,
            Fill = discards ? Fill?.Restarted() : Fill,
        };
    }

    /// <summary>Runs the checks of the constructor, which a <c>with</c> expression skips.</summary>
    internal VolumeRecord Validated() =>
        new VolumeRecord(Uid, Term, Primary, Secondary, SecondaryState, Revision, RecordId, Initialized, Content, Consumers, MinSizeBytes)
        {
            RollbackTerm = RollbackTerm,
            Fill = Fill,
        }.WithStoredOthers(OtherSecondaries, NextSecondary);

    private static void RequireCompatible(IReadOnlyList<VolumeConsumer> consumers)
    {
        if (!consumers.All(c => c is { Node.Length: > 0, Token: > 0, Access: ConsumerAccess.Exclusive or ConsumerAccess.Shared }))
        {
            throw new ArgumentException("a consumer needs a node, a token above 0, and the access Exclusive or Shared", nameof(consumers));
        }

        if (consumers.Count > (consumers.All(c => c.Access == ConsumerAccess.Shared) ? MaxConsumers : 1)
            || consumers.DistinctBy(c => c.Node, StringComparer.Ordinal).Count() < consumers.Count)
        {
            throw new ArgumentException(
                $"allowed: one exclusive consumer, or up to {MaxConsumers} shared ones on different nodes", nameof(consumers));
        }
    }

    private static void RequireId(string value, string what, string parameter)
    {
        ArgumentNullException.ThrowIfNull(value, parameter);
        if (value.Length > MaxRecordIdLength)
        {
            throw new ArgumentException($"{what}: {value.Length} characters, at most {MaxRecordIdLength} are allowed", parameter);
        }
    }
}

[JsonSourceGenerationOptions(
    PropertyNamingPolicy = JsonKnownNamingPolicy.CamelCase,
    UseStringEnumConverter = true,
    WriteIndented = true,
    UnmappedMemberHandling = JsonUnmappedMemberHandling.Skip)]
[JsonSerializable(typeof(VolumeRecord))]
internal sealed partial class VolumeRecordJson : JsonSerializerContext;
