using System.Text.Json;
using System.Text.Json.Serialization;

namespace Colo.Contracts;

/// <summary>
/// Decides which node may write to a volume in which term, and whether the secondary may take over. Operator and agents change it only by
/// compare-and-swap through an <see cref="IVolumeRecordStore"/>. The constructor rejects impossible states.
/// </summary>
public sealed record VolumeRecord
{
    /// <summary>An ID is a GUID of 32 hexadecimal digits. The bound leaves room for another format.</summary>
    internal const int MaxRecordIdLength = 64;

    [JsonConstructor]
    public VolumeRecord(
        string uid, long term, string primary, string secondary, SecondaryState secondaryState, long revision = 0,
        string recordId = "", bool initialized = false, string content = "")
    {
        VolumeRecordFile.ValidateUid(uid);
        ArgumentOutOfRangeException.ThrowIfLessThan(term, 1);
        ArgumentOutOfRangeException.ThrowIfNegative(revision);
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
    }

    public string Uid { get; }

    public long Term { get; init; }

    /// <summary>Name of the only node that may acknowledge writes under <see cref="Term"/>.</summary>
    public string Primary { get; init; }

    public string Secondary { get; init; }

    public SecondaryState SecondaryState { get; init; }

    /// <summary>The store increases this with each change. 0 means that the record is not stored yet.</summary>
    public long Revision { get; init; }

    /// <summary>A random ID that distinguishes this record from a later one. Empty if an older version wrote it.</summary>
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
    /// A primary must not be created empty. Older versions do not write <see cref="Initialized"/>, but a second term or a secondary that
    /// was in sync implies it.
    /// </summary>
    [JsonIgnore]
    public bool MayHoldData => Initialized || Term > 1 || SecondaryState is SecondaryState.InSync or SecondaryState.Stale;

    public static string NewRecordId() => Guid.NewGuid().ToString("N");

    /// <param name="successor">The new primary. It is the current secondary, unless a user forces an older replica into service.</param>
    /// <param name="former">
    /// State of the former primary. It may stay InSync, because the new primary records Stale before it acknowledges an unreplicated
    /// write.
    /// </param>
    /// <param name="isForced">A user accepts an older replica.</param>
    public VolumeRecord TakenOver(string successor, SecondaryState former, bool isForced = false) =>
        this with { Term = Term + 1, Primary = successor, Secondary = Primary, SecondaryState = former, Content = isForced ? "" : Content };

    /// <summary>Runs the checks of the constructor, which a <c>with</c> expression skips.</summary>
    internal VolumeRecord Validated() => new(Uid, Term, Primary, Secondary, SecondaryState, Revision, RecordId, Initialized, Content);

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
