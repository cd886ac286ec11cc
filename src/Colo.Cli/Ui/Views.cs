using System.Text.Json.Serialization;
using Colo.Cli.Installation;
using Colo.Cli.Output;
using Colo.Cli.Snapshots;
using Colo.Contracts;

namespace Colo.Cli.Ui;

// The JSON that the page reads. src/ui/model.ts has the same types. It is no public API.

/// <param name="Namespace">The only namespace that is shown. Null: all.</param>
/// <param name="Warning">Why the status may be outdated.</param>
/// <param name="Nodes">Null if the user may not read them.</param>
internal sealed record Overview(
    string Title, string? Namespace, string? Warning, IReadOnlyList<VolumeView> Volumes, IReadOnlyList<VmView> Vms,
    IReadOnlyList<NodeView>? Nodes)
{
    /// <summary>The browser may have another clock, so it gets no time.</summary>
    public double AgeMilliseconds { get; init; }

    /// <summary>The next overview is late if this one is older.</summary>
    public double ValidMilliseconds { get; init; }

    /// <summary>The actions that create a VM or a CD.</summary>
    public IReadOnlyList<ActionView> Actions { get; init; } = [];

    /// <summary>The results of <see cref="Doctor.Safety"/>.</summary>
    public IReadOnlyList<Finding> Findings { get; init; } = [];

    /// <summary>The user's claims whose volumes they may not read.</summary>
    public IReadOnlyList<string> HiddenClaims { get; init; } = [];
}

/// <param name="Namespace">That of its claim, if it has one.</param>
/// <param name="Name">That of its claim, if it has one.</param>
/// <param name="Warnings">Risks that the phase does not show.</param>
/// <param name="Next">The command that shows more.</param>
internal sealed record VolumeView(
    [property: JsonIgnore] ObjectMetadata Metadata, string Namespace, string Name, string? Vm, VolumePhase Phase, string Message,
    IReadOnlyList<string> Warnings, long SizeBytes, string Pool, IReadOnlyList<CopyView> Copies, ResyncView? Resync, string Next,
    IReadOnlyList<ActionView> Actions)
{
    public string Id => ViewBuilder.IdOf(Metadata);

    /// <summary>The message of the condition DataDamaged, if reads fail.</summary>
    public string? Damage { get; init; }

    public bool IsDown { get; init; }

    /// <summary>It can fail over, but has fewer copies in sync than it wants.</summary>
    [JsonIgnore]
    public bool LacksCopy { get; init; }

    /// <summary>A Standby applies a backup to it, which is routine.</summary>
    [JsonIgnore]
    public bool IsCatchingUp { get; init; }

    public Severity Severity => (IsDown || Damage is not null) && Phase != VolumePhase.Deleting ? Severity.Bad
        : IsCatchingUp ? Severity.Idle
        : LacksCopy && Phase == VolumePhase.Protected ? Severity.Reduced
        : Severities.Of(Phase);
}

internal sealed record CopyView(string Node, Role Role, string State, bool Online, bool InSync, ChecksumStatus? Checksums);

internal sealed record ResyncView(double Percent, long RemainingBytes, DateTimeOffset? Finish);

internal sealed record VmView(
    [property: JsonIgnore] ObjectMetadata Metadata, VmPhase Phase, string Message, IReadOnlyList<string> Warnings, string Mode,
    string? Node, IReadOnlyList<string> Addresses, IReadOnlyList<string> Volumes, bool HasScreen, string Next,
    IReadOnlyList<ActionView> Actions)
{
    public string Id => ViewBuilder.IdOf(Metadata);

    public string Namespace => Metadata.Namespace;

    public string Name => Metadata.Name;

    /// <summary>Changes with each QEMU, so that a console connects again.</summary>
    public long? Instance { get; init; }

    /// <summary>The rows of `vm status`.</summary>
    public IReadOnlyList<KeyValuePair<string, string>> Details { get; init; } = [];

    public MigrationView? Migration { get; init; }

    public bool IsDown { get; init; }

    /// <summary>A Standby keeps it stopped.</summary>
    [JsonIgnore]
    public bool IsHeld { get; init; }

    public Severity Severity => IsHeld ? Severity.Idle : IsDown ? Severity.Bad : Severities.Of(Phase);
}

/// <param name="Ratio">The share of the memory that is copied. Null until the copy begins.</param>
internal sealed record MigrationView(string Node, double? Ratio, string? Progress);

/// <param name="Next">The command for a node that does not answer.</param>
internal sealed record NodeView(string Name, bool Online, string State, IReadOnlyList<NodePool> Pools, string Next)
{
    private const string LowSpace = "it is below its minimum of free space";

    public IReadOnlyList<NodePool> Pools { get; } =
        [.. Pools.Select(pool => pool.IsBelowMinimum() ? pool with { Fault = pool.Fault ?? LowSpace } : pool)];

    public string? Warning { get; init; }

    public Severity Severity => State switch
    {
        "Offline" => Severity.Bad,
        "NoStorage" => Severity.Idle,
        "Ready" => Severity.Good,
        _ => Severity.Warn,
    };
}

/// <param name="Events">Null if the user may not read them.</param>
/// <param name="Snapshots">Null if the user may not read them.</param>
internal sealed record History(IReadOnlyList<EventView>? Events, IReadOnlyList<SnapshotView>? Snapshots);

internal sealed record EventView(DateTimeOffset Time, bool IsWarning, string Reason, string Message);

/// <param name="Backup">Its state in words. Null if none is wanted.</param>
internal sealed record SnapshotView(string Name, DateTimeOffset? Time, SnapshotPhase Phase, long UsedBytes, string? Backup, bool IsBackedUp)
{
    public Severity Severity => Severities.Of(Phase);

    public static SnapshotView Of(SnapshotRow row) => new(
        row.Name, row.Status.Time, row.Phase, row.Status.UsedBytes, SnapshotTable.Backup(row) is [_, ..] backup ? backup : null,
        row.Status.Backup is { Reference: not null, Damage: null });
}
