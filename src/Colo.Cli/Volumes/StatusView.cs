using System.Globalization;
using Colo.Cli.Installation;
using Colo.Cli.Installation.Local;
using Colo.Cli.Output;
using Colo.Contracts;
using Colo.Control;
using Spectre.Console;
using Spectre.Console.Rendering;

namespace Colo.Cli.Volumes;

public static class StatusView
{
    private const int BarWidth = 30;

    /// <summary>`coloctl events` and the log show older events.</summary>
    private const int EventsShown = 8;

    public static void Render(IAnsiConsole console, VolumeReport report, DateTimeOffset now, bool wide = false, VolumeClaim? claim = null)
    {
        ReplicatedVolume volume = report.Volume;
        ReplicatedVolumeStatus status = volume.Status ?? new ReplicatedVolumeStatus();
        bool isOfClaim = claim is not null || volume.IsProvisioned();
        if (claim is not null)
        {
            Section(console, "Claim", ClaimGrid(claim));
        }

        Section(console, "Volume", VolumeGrid(volume, status, now));
        Section(console, "Replicas", Replicas(status, now), wrap: false);
        if (Checksums(status) is { Rows.Count: > 0 } checksums)
        {
            Section(console, "Checksums", checksums);
        }

        if (status.Consumers?.Count > 0 || status.WaitingConsumers?.Count > 0)
        {
            Section(console, "Consumers", Consumers(status));
        }

        if (status.Fill is { } fill)
        {
            Section(console, "Fill", fill.Step is FillStep.Downloading or FillStep.Copying or FillStep.Verifying
                ? Bar(fill.Percent / 100, $"{fill.Step}, {fill.Done.ToDisplayString()} done", warnAbove: 2)
                : SafeText.Of($"{fill.Step}. {fill.Message}", new Style(fill.Step == FillStep.Failed ? Color.Red : Color.Yellow)));
        }

        if (!isOfClaim || volume.Spec.EffectiveCheckpointInterval is not null)
        {
            Section(console, "Checkpoint", Checkpoint(volume.Spec, status, now));
        }

        if (status.Buffer is { } buffer)
        {
            Section(console, "Buffer", Bar(buffer.Limit.Bytes == 0 ? 0 : (double)buffer.Used.Bytes / buffer.Limit.Bytes,
                $"{buffer.Used.ToDisplayString()} of {buffer.Limit.ToDisplayString()} ({volume.Spec.Buffer.Medium})", warnAbove: 0.75));
        }

        if (status.Resync is { } resync)
        {
            string finish = resync.EstimatedFinish is { } at && at > now ? $", {Age.Span(at - now)} to go" : "";
            Section(console, "Resync", Bar(resync.Percent / 100, $"{resync.BytesRemaining.ToDisplayString()} left{finish}", warnAbove: 2));
        }

        if (status.Verify is { } verify)
        {
            string last = verify.LastCompleted is { } at ? $" (last complete {Age.Ago(now - at)})" : "";
            Section(console, "Verify", SafeText.Of(VerifyOutcome.Describe(status) + last));
        }

        if (VerifyOutcome.Undecided(status) is { } undecided)
        {
            Section(console, "Differences", SafeText.Of(undecided, new Style(Color.Yellow)));
        }

        if (report.Snapshots is { Newest: var newest } snapshots)
        {
            string taken = Age.Ago(now - newest.Time!.Value);
            Section(console, "Snapshots", SafeText.Of($"{snapshots.Count}. The newest is {newest.Name}, taken {taken}"));
        }
        else if (status.Conditions.FirstOrDefault(c => c.Type == ConditionType.SnapshotsProtected) is { } copies)
        {
            Section(console, "Snapshots", SafeText.Of(copies.Message, copies.Status == "True" ? Style.Plain : new Style(Color.Yellow)));
        }

        Section(console, "Errors", Errors(status));
        if (!isOfClaim && StandbyHold.Of(volume.Metadata) is null)
        {
            Section(console, "Endpoints", Endpoints(status), wrap: false);
        }

        if (wide && status.Conditions.Count > 0)
        {
            Section(console, "Conditions", Conditions(status, now), wrap: false);
        }

        if (report.Events.Count > 0)
        {
            Section(console, "Events", Events(wide ? report.Events : [.. report.Events.TakeLast(EventsShown)], now));
        }
    }

    /// <summary>Null unless the control plane is known to stop with a node of the volume.</summary>
    public static string? ControlPlaneWarning(ReplicatedVolumeStatus status) =>
        status.Conditions.FirstOrDefault(c => c is { Type: ConditionType.ControlPlaneSurvives, Status: "False" })?.Message;

    private static void Section(IAnsiConsole console, string title, IRenderable content, bool wrap = true)
    {
        console.MarkupLine($"[bold green]{title}[/]");
        // A table ends with an empty line of its own.
        Padder padded = new(content, new Padding(2, 0, 0, content is Table ? 0 : 1));
        console.Write(wrap ? padded : new Unwrapped(padded));
    }

    private static Grid ClaimGrid(VolumeClaim claim)
    {
        Grid grid = Pairs();
        Pair(grid, "Name", $"{claim.Namespace}/{claim.Name}");
        Pair(grid, "Pods", claim.Pods is null ? "unknown: no access" : string.Join('\n', claim.Pods.DefaultIfEmpty("none")));
        return grid;
    }

    private static Grid VolumeGrid(ReplicatedVolume volume, ReplicatedVolumeStatus status, DateTimeOffset now)
    {
        Grid grid = Pairs();
        Pair(grid, "Name", $"{volume.Metadata.Namespace}/{volume.Metadata.Name}");
        Pair(grid, "UID", volume.DataUid);
        Pair(grid, "Phase", MissingCopies.PhaseOf(status), PhaseStyle(status.Phase, status));
        Pair(grid, "Reason", MissingCopies.ReasonOf(status));
        Pair(grid, "Standby", StandbyNotice.Of(volume.Metadata));
        Pair(grid, "Superseded", StandbyNotice.SupersededIn(status)?.Message, new(Color.Red));
        Pair(grid, "Warning", ControlPlaneWarning(status), new(Color.Yellow));
        if (status.FailoverHold is { } hold)
        {
            Pair(grid, "Hold", hold.Limit is { } limit ? $"{hold.Name}, for at most {limit}" : $"{hold.Name}, no time limit");
        }

        ByteQuantity size = volume.Status?.Size ?? volume.Spec.Size;
        Pair(grid, "Size", size == volume.Spec.Size ? $"{size}" : $"{size} ({volume.Spec.Size} requested)");
        Pair(grid, "Mode", $"{volume.Spec.Mode}, failover {volume.Spec.Failover.Policy} to {volume.Spec.EffectiveRecoveryPoint}");
        Pair(grid, "Term", status.Term.ToString(CultureInfo.InvariantCulture));
        Pair(grid, "Primary", status.TargetPrimary == status.CurrentPrimary || status.TargetPrimary.Length == 0
            ? status.CurrentPrimary
            : $"{status.CurrentPrimary} -> {status.TargetPrimary}");
        if (status.LastRequest is { } request)
        {
            string outcome = $"{request.Verb} {request.Outcome.ToString().ToLowerInvariant()}: {request.Message}";
            Pair(grid, "Last request", $"{outcome} ({Age.Ago(now - request.Time)})", OutcomeStyle(request.Outcome));
        }

        if (volume.Metadata.DeletionTimestamp is { } deletion)
        {
            Pair(grid, "Deletion", $"requested {Age.Ago(now - deletion)}. Waits for {string.Join(", ", volume.Metadata.Finalizers ?? [])}");
        }

        return grid;
    }

    private static Table Replicas(ReplicatedVolumeStatus status, DateTimeOffset now)
    {
        Table table = new() { Border = TableBorder.Simple };
        foreach (string column in (string[])["Node", "Role", "State", "Online", "In sync", "Term", "Seen"])
        {
            table.AddColumn(new TableColumn(SafeText.Of(column, new Style(decoration: Decoration.Bold))));
        }

        foreach (ReplicaStatus replica in status.Replicas)
        {
            SecondaryState? recorded = status.Secondaries().FirstOrDefault(copy => copy.Node == replica.Node)?.State;
            bool recordedStale = !replica.InSync && recorded is not null;
            table.AddRow(
                SafeText.Of(replica.Node),
                SafeText.Of(replica.Role.ToString()),
                SafeText.Of(replica.State, replica.Online ? Style.Plain : new Style(Color.Red)),
                YesNo(replica.Online),
                recordedStale ? SafeText.Of($"{recorded}", new Style(Color.Yellow)) : YesNo(replica.InSync),
                SafeText.Of(replica.Term == 0 ? "-" : replica.Term.ToString(CultureInfo.InvariantCulture)),
                SafeText.Of(replica.LastSeen is { } seen ? Age.Ago(now - seen) : "never"));
        }

        return table;
    }

    private static Grid Checksums(ReplicatedVolumeStatus status)
    {
        Grid grid = Pairs();
        foreach (ReplicaStatus replica in status.Replicas.Where(replica => replica.Checksums is not null))
        {
            Style style = replica.Checksums!.DamagedBytes > 0 ? new(Color.Red) : Style.Plain;
            Pair(grid, replica.Node, string.Join('\n', Lines(replica.Checksums)), style);
        }

        return grid;
    }

    private static IEnumerable<string> Lines(ChecksumStatus checksums) =>
    [
        $"{checksums.CoveredPercent} % covered"
        + (checksums.RepairedBlocks > 0 ? $", repaired blocks: {checksums.RepairedBlocks}" : "")
        + (checksums.DamagedBytes > 0 ? $", {new ByteQuantity(checksums.DamagedBytes).ToDisplayString()} damaged" : ""),
        .. (checksums.Damaged ?? []).Select(range => $"  {range.LengthBytes} bytes at offset {range.OffsetBytes}"),
    ];

    private static Grid Consumers(ReplicatedVolumeStatus status)
    {
        Grid grid = Pairs();
        foreach (VolumeConsumer consumer in status.Consumers ?? [])
        {
            string place = consumer.Node == status.CurrentPrimary ? "on the primary's node" : "over the network";
            Pair(grid, consumer.Node, FormattableString.Invariant($"{consumer.Access}, token {consumer.Token}, {place}"));
        }

        foreach (WaitingConsumer waiting in status.WaitingConsumers ?? [])
        {
            Pair(grid, waiting.Node, waiting.Message, new(Color.Yellow));
        }

        return grid;
    }

    private static Grid Checkpoint(ReplicatedVolumeSpec spec, ReplicatedVolumeStatus status, DateTimeOffset now)
    {
        Grid grid = Pairs();
        Pair(
            grid, "Interval",
            spec.EffectiveCheckpointInterval is not { } interval
                ? "no checkpoints"
                : interval == TimeSpan.Zero ? "only on request" : new Duration(interval).ToString());
        if (spec.EffectiveCheckpointInterval is not null && status.Checkpoint is { } checkpoint)
        {
            Pair(grid, "Completed", checkpoint.Sequence.ToString(CultureInfo.InvariantCulture) + " under this term");
            Pair(grid, "Last", checkpoint.LastTime is { } at ? Age.Ago(now - at) : "none yet");
            Pair(grid, "Pause", checkpoint.LastPause is { } pause
                ? pause.Value.TotalMilliseconds.ToString("0.00", CultureInfo.InvariantCulture) + " ms"
                : "-");
        }

        return grid;
    }

    private static IRenderable Errors(ReplicatedVolumeStatus status)
    {
        VolumeCondition? damage = DataDamage.In(status);
        if (status.Errors.Count == 0 && damage is null)
        {
            return SafeText.Of("none", new Style(Color.Grey));
        }

        Grid grid = Pairs();
        Pair(grid, ConditionType.DataDamaged, damage?.Message, new(Color.Red));
        foreach (VolumeError error in status.Errors)
        {
            string number = error.Number > 0 ? $"{error.Number} " : "";
            Pair(grid, error.Node, $"{number}{error.Name}: {error.Message}", new(Color.Red));
        }

        return grid;
    }

    private static IRenderable Endpoints(ReplicatedVolumeStatus status)
    {
        if (status.Endpoint is not { } endpoint)
        {
            string reason = status.Fill is null ? "no primary serves" : "the volume is not filled yet";
            return SafeText.Of($"none: {reason}", new Style(Color.Yellow));
        }

        (string Name, string? Address)[] endpoints =
        [
            ("Guest socket", endpoint.Unix ?? "none: no primary serves"),
            ("Guest URI", endpoint.Uri),
            ("Guest TCP", endpoint.Tcp),
            ("Secondary's view", endpoint.SecondaryUri),
        ];

        // Each address has its own line, so that it can be copied.
        return new Rows(endpoints.Where(e => !string.IsNullOrEmpty(e.Address))
            .SelectMany(e => new[] { SafeText.Of($"{e.Name}:"), SafeText.Of($"  {e.Address}") }));
    }

    private static Grid Events(IReadOnlyList<RecordedEvent> events, DateTimeOffset now)
    {
        Grid grid = Columns(unwrapped: 2);
        foreach (RecordedEvent happened in events)
        {
            grid.AddRow(SafeText.Of(Age.Ago(now - happened.Time), new Style(Color.Grey)), SafeText.Of(happened.Reason),
                SafeText.Of(happened.Count > 1 ? $"{happened.Message} (x{happened.Count})" : happened.Message));
        }

        return grid;
    }

    private static Grid Conditions(ReplicatedVolumeStatus status, DateTimeOffset now)
    {
        Grid grid = Columns(unwrapped: 4);
        foreach (VolumeCondition condition in status.Conditions)
        {
            string since = condition.LastTransitionTime is { } at ? Age.Span(now - at) : "";
            grid.AddRow(SafeText.Of(condition.Type), SafeText.Of(condition.Status), SafeText.Of(since, new Style(Color.Grey)),
                SafeText.Of(condition.Reason), SafeText.Of(condition.Message));
        }

        return grid;
    }

    private static Text Bar(double ratio, string caption, double warnAbove)
    {
        int filled = (int)Math.Clamp(ratio * BarWidth, 0, BarWidth);
        string bar = new string('█', filled) + new string('░', BarWidth - filled);
        return SafeText.Of(string.Create(CultureInfo.InvariantCulture, $"{bar} {ratio * 100,5:0.0} %  {caption}"),
            new Style(ratio > warnAbove ? Color.Yellow : Color.Default));
    }

    private static Grid Pairs() => Columns(unwrapped: 1);

    /// <summary>One more column follows, which wraps.</summary>
    private static Grid Columns(int unwrapped) =>
        new Grid().AddColumns([.. Enumerable.Range(0, unwrapped).Select(_ => new GridColumn().NoWrap().PadRight(2)), new()]);

    private static void Pair(Grid grid, string name, string? value, Style? style = null)
    {
        if (!string.IsNullOrEmpty(value))
        {
            grid.AddRow(SafeText.Of(name + ":"), SafeText.Of(value, style));
        }
    }

    private static Text YesNo(bool yes) => yes ? SafeText.Of("yes", new Style(Color.Green)) : SafeText.Of("no", new Style(Color.Red));

    private static Style OutcomeStyle(RequestOutcome outcome) => outcome switch
    {
        RequestOutcome.Refused or RequestOutcome.Failed => new Style(Color.Red),
        RequestOutcome.Accepted => new Style(Color.Yellow),
        _ => Style.Plain,
    };

    /// <summary>A volume whose reads fail, or that lacks a copy, is never shown as healthy.</summary>
    public static Style PhaseStyle(VolumePhase phase, ReplicatedVolumeStatus status) => new(
        Severities.Of(DataDamage.FailsReads(status) ? VolumePhase.Faulted : phase) switch
        {
            Severity.Good when MissingCopies.In(status) is not null => Color.Yellow,
            Severity.Good or Severity.SingleCopy => Color.Green,
            Severity.Bad => Color.Red,
            Severity.New or Severity.Idle => Color.Grey,
            _ => Color.Yellow,
        },
        decoration: Decoration.Bold);
}
