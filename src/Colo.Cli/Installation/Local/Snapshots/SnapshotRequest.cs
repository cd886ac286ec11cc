using Colo.Contracts;

namespace Colo.Cli.Installation.Local;

public enum SnapshotVerb
{
    List,
    Create,
    Delete,
    Revert,

    /// <summary>Returns the exports from which a backup reads.</summary>
    Locate,

    /// <summary>Gives the control loop the export of a backup, for the volumes whose spec.source.snapshot is this name.</summary>
    Offer,
}

/// <param name="Name">Of a snapshot or a group. Without one, a new snapshot is named after the time.</param>
public sealed record SnapshotRequest(SnapshotVerb Verb, string? Name = null)
{
    /// <summary>Empty means all for a list, and otherwise the only one.</summary>
    public IReadOnlyList<string> Volumes { get; init; } = [];

    public string? Vm { get; init; }

    /// <summary>For the guest of that VM. Null means Never.</summary>
    public FreezePolicy? Freeze { get; init; }

    /// <inheritdoc cref="LocalSnapshot.BackupDirectory"/>
    public string? BackupDirectory { get; init; }

    public SnapshotLocation? Location { get; init; }

    public async Task<SnapshotReply> SendAsync(LocalLayout layout, TimeSpan timeout, CancellationToken token)
    {
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(token);
        limit.CancelAfter(timeout);
        try
        {
            ControlReply reply = await new ControlClient(layout).SendAsync(new(ControlVerb.Snapshots) { Snapshots = this }, limit.Token);
            return reply.Snapshots! switch
            {
                { Code: ExitCode.Ok } done => done,
                var refused => throw new CommandException(refused.Code, reply.Message),
            };
        }
        catch (OperationCanceledException) when (!token.IsCancellationRequested)
        {
            throw new CommandException(
                ExitCode.TimedOut, $"no outcome within {new Duration(timeout)}. It continues. See `coloctl local snapshot list`");
        }
    }
}

/// <param name="Code">The command's exit code.</param>
public sealed record SnapshotReply(int Code)
{
    public IReadOnlyList<ReplicatedVolumeSnapshot> Listed { get; init; } = [];

    /// <summary>The new snapshots. After a revert, they hold the former content.</summary>
    public IReadOnlyList<LocalSnapshot> Taken { get; init; } = [];

    public IReadOnlyList<SnapshotLocation> Locations { get; init; } = [];
}
