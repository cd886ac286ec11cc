using System.Globalization;
using Colo.Contracts;
using Colo.Control;

namespace Colo.Operator.Volumes.Requests;

/// <summary>Annotations that carry user requests. The operator removes them when it has answered.</summary>
public static class RequestAnnotation
{
    /// <summary>Request on a volume. The target node of a lossless switchover.</summary>
    public const string Switchover = "colo.dev/switchover";

    /// <summary>Request on a volume. Any value requests an immediate checkpoint.</summary>
    public const string Checkpoint = "colo.dev/checkpoint";

    /// <summary>
    /// Request on a volume. <c>TERM[,accept-data-loss=UID][,recovery-point=POINT]</c> requests a failover. TERM is <c>status.term</c>. The
    /// options are part of the value, so that none outlives its request.
    /// </summary>
    public const string Failover = "colo.dev/failover";

    /// <summary>Older versions took the options from these annotations. A request beside one of them is refused.</summary>
    public static readonly IReadOnlyList<string> FormerFailoverOptions = [FormerDataLoss, FormerRecoveryPoint];

    /// <summary>Request on a volume. The node whose copy gets a full resync.</summary>
    public const string Resync = "colo.dev/resync";

    /// <summary>
    /// Request on a volume. Any value requests an immediate verify, and becomes its ID in <c>status.verify</c>. A new value that starts
    /// with <c>keep-primary:</c> or <c>keep-other:</c> chooses that version of the blocks that differed instead.
    /// </summary>
    public const string Verify = "colo.dev/verify";

    /// <summary>
    /// Request on a volume. Appended to a request's key: when it was made (RFC 3339). A failover requires it. A request expires if it has
    /// not started within a minute.
    /// </summary>
    public const string RequestedAt = ".requested-at";

    /// <summary>Annotation on a volume. Replaced by an option of <c>colo.dev/failover</c>. A failover beside it is refused.</summary>
    private const string FormerDataLoss = "colo.dev/accept-data-loss";

    /// <summary>Annotation on a volume. Replaced by an option of <c>colo.dev/failover</c>. A failover beside it is refused.</summary>
    private const string FormerRecoveryPoint = "colo.dev/recovery-point";

    public static IReadOnlyList<string> Of(RequestVerb verb) => verb switch
    {
        RequestVerb.Switchover => [Switchover, Switchover + RequestedAt],
        RequestVerb.Checkpoint => [Checkpoint, Checkpoint + RequestedAt],
        RequestVerb.Failover => [Failover, Failover + RequestedAt, .. FormerFailoverOptions],
        RequestVerb.Resync => [Resync, Resync + RequestedAt],
        RequestVerb.Verify => [Verify, Verify + RequestedAt],
        _ => throw new ArgumentOutOfRangeException(nameof(verb), verb, "no such request"),
    };
}

/// <summary>The timers of one unanswered request.</summary>
/// <param name="Text">The values of its annotations. Other values are another request.</param>
/// <param name="Made">The time in its annotation, or when this process first read it, whichever is earlier.</param>
public sealed record PendingRequest(string Text, DateTimeOffset Made)
{
    /// <summary>Monotonic time when a reconcile first found that it cannot run.</summary>
    public long? BlockedSince { get; set; }
}

public sealed record VolumeRequests
{
    /// <summary>The longest Kubernetes name. Longer values are truncated, so that they cannot flood logs or Events.</summary>
    private const int MaxValueLength = 253;

    public string? SwitchOverTo { get; private init; }

    public string? Checkpoint { get; private init; }

    public FailoverRequest? Failover { get; private init; }

    public DateTimeOffset? FailoverRequestedAt { get; private init; }

    public string? Resync { get; private init; }

    public string? Verify { get; private init; }

    public IReadOnlyDictionary<string, string> Given { get; private init; } = new Dictionary<string, string>();

    public IReadOnlyList<SettledRequest> Unreadable { get; private init; } = [];

    /// <summary>
    /// Updates the timers in <paramref name="pending"/>. A change of primary that the record already shows does not expire.
    /// </summary>
    public static VolumeRequests Read(
        IReadOnlyDictionary<string, string>? annotations, DateTimeOffset now, IDictionary<RequestVerb, PendingRequest> pending,
        VolumeRecord? record = null)
    {
        string? Value(string key) => annotations is not null && annotations.TryGetValue(key, out string? value)
            ? Clean(value)
            : null;

        List<SettledRequest> unreadable = [];
        string? Request(RequestVerb verb)
        {
            string key = RequestAnnotation.Of(verb)[0];
            if (Value(key) is not { } value)
            {
                pending.Remove(verb);
                return null;
            }

            string text = string.Join(' ', RequestAnnotation.Of(verb).Select(Value));
            if (!pending.TryGetValue(verb, out PendingRequest? known) || known.Text != text)
            {
                pending[verb] = new(text, ParseTime(Value(key + RequestAnnotation.RequestedAt)) is { } made && made < now ? made : now);
            }

            return value;
        }

        FailoverRequest? request = null;
        try
        {
            request = Request(RequestVerb.Failover) is { } failover ? ReadFailover(failover, Value, now) : null;
        }
        catch (FormatException e)
        {
            unreadable.Add(new(RequestVerb.Failover, false, $"{RequestAnnotation.Failover}: {e.Message}"));
        }

        VolumeRequests read = new()
        {
            SwitchOverTo = Node(Request(RequestVerb.Switchover), RequestVerb.Switchover, unreadable),
            Checkpoint = Request(RequestVerb.Checkpoint),
            Failover = request,
            FailoverRequestedAt = request is null ? null : pending[RequestVerb.Failover].Made,
            Resync = Node(Request(RequestVerb.Resync), RequestVerb.Resync, unreadable),
            Verify = Request(RequestVerb.Verify),
            Unreadable = unreadable,
            Given = annotations ?? new Dictionary<string, string>(),
        };

        return read.RefuseExpired(pending, now, record);
    }

    public bool Has(RequestVerb verb) => verb switch
    {
        RequestVerb.Switchover => SwitchOverTo is not null,
        RequestVerb.Checkpoint => Checkpoint is not null,
        RequestVerb.Failover => Failover is not null,
        RequestVerb.Resync => Resync is not null,
        RequestVerb.Verify => Verify is not null,
        _ => throw new ArgumentOutOfRangeException(nameof(verb), verb, "no such request"),
    };

    public VolumeRequests Without(ICollection<RequestVerb> verbs) => verbs.Count == 0 ? this : this with
    {
        SwitchOverTo = verbs.Contains(RequestVerb.Switchover) ? null : SwitchOverTo,
        Checkpoint = verbs.Contains(RequestVerb.Checkpoint) ? null : Checkpoint,
        Failover = verbs.Contains(RequestVerb.Failover) ? null : Failover,
        Resync = verbs.Contains(RequestVerb.Resync) ? null : Resync,
        Verify = verbs.Contains(RequestVerb.Verify) ? null : Verify,
        Unreadable = [.. Unreadable.Where(one => !verbs.Contains(one.Verb))],
    };

    public VolumeIntent ToIntent(bool isBeingDeleted) => new()
    {
        SwitchOverTo = SwitchOverTo,
        Failover = Failover,
        Checkpoint = Checkpoint is not null,
        Resync = Resync,
        Verify = Verify,
        Delete = isBeingDeleted,
        RequestedAt = FailoverRequestedAt,
    };

    private VolumeRequests RefuseExpired(IDictionary<RequestVerb, PendingRequest> pending, DateTimeOffset now, VolumeRecord? record)
    {
        VolumeIntent started = ToIntent(isBeingDeleted: false).OnlyStarted(record);
        bool HasStarted(RequestVerb verb) =>
            (verb, started) is (RequestVerb.Failover, { Failover: not null }) or (RequestVerb.Switchover, { SwitchOverTo: not null });
        SettledRequest Refusal(RequestVerb verb) => new(verb, false,
            $"expired: it was made at {pending[verb].Made:u}, and it is {now:u} now. A request must start within "
            + $"{VolumeIntent.RequestLifetime.TotalSeconds:0} s. Check the status and the client's clock, then repeat the request");

        RequestVerb[] expired =
            [.. pending.Keys.Where(verb => now - pending[verb].Made > VolumeIntent.RequestLifetime && !HasStarted(verb))];
        VolumeRequests rest = Without(expired);
        return rest with { Unreadable = [.. rest.Unreadable, .. expired.Select(Refusal)] };
    }

    private static string Clean(string value)
    {
        string text = value.Trim();
        return Printable.Of(text.Length > MaxValueLength ? text[..MaxValueLength] : text);
    }

    /// <exception cref="FormatException">The message is for the user.</exception>
    private static FailoverRequest ReadFailover(string value, Func<string, string?> annotation, DateTimeOffset now)
    {
        const string Syntax = "TERM[,accept-data-loss=UID][,recovery-point=POINT]";
        if (RequestAnnotation.FormerFailoverOptions.FirstOrDefault(key => annotation(key) is not null) is { } former)
        {
            throw new FormatException($"the annotation {former} is not supported. Repeat the request with the value {Syntax}");
        }

        string[] parts = value.Split(',', StringSplitOptions.TrimEntries);
        bool hasTerm = long.TryParse(parts[0], NumberStyles.None, CultureInfo.InvariantCulture, out long term);
        FailoverRequest request = parts.Skip(1).Aggregate(new FailoverRequest(term), (known, option) => option.Split('=') switch
        {
            ["accept-data-loss", var uid] => known with { ForceUid = uid, AcceptDataLoss = true },
            ["recovery-point", var point] => known with
            {
                RecoveryPoint = Choice.Parse<RecoveryPoint>(point) ?? throw new FormatException(
                    $"recovery-point must be {string.Join(" or ", Choice.Names<RecoveryPoint>())}, not '{point}'"),
            },
            _ => throw new FormatException($"expected {Syntax}, not '{value}'"),
        });

        // A volume whose record is lost has term 0, and only a forced failover is possible.
        if (!hasTerm || (term == 0 && !request.AcceptDataLoss))
        {
            throw new FormatException($"expected the current term (status.term), not '{parts[0]}'");
        }

        // A failover can discard writes. Without a time, its request would not age while no operator runs, or in a backup.
        const string TimeKey = RequestAnnotation.Failover + RequestAnnotation.RequestedAt;
        return ParseTime(annotation(TimeKey)) - now <= VolumeIntent.RequestLifetime
            ? request
            : throw new FormatException($"it needs the annotation {TimeKey} with the current time, {now:u}. Check the client's clock");
    }

    private static DateTimeOffset? ParseTime(string? text) =>
        DateTimeOffset.TryParse(text, CultureInfo.InvariantCulture, DateTimeStyles.AssumeUniversal, out DateTimeOffset time) ? time : null;

    private static string? Node(string? value, RequestVerb verb, List<SettledRequest> unreadable)
    {
        if (value is { Length: 0 })
        {
            unreadable.Add(new(verb, false, $"{RequestAnnotation.Of(verb)[0]}: expected the name of a node, not ''"));
            return null;
        }

        return value;
    }
}
