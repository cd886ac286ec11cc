using System.CommandLine;
using Colo.Cli.Installation;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Output;
using Colo.Contracts;

namespace Colo.Cli.Snapshots;

internal static class TakeCommand
{
    /// <summary>An upload recovers from these failures by itself.</summary>
    private static readonly string[] Transient = ["StoreUnavailable", "SourceUnavailable", "RepositoryLocked", "TargetUnavailable"];

    private static readonly Option<FreezePolicy?> Freeze =
        CommonOptions.Choice<FreezePolicy>("Policy for freezing the filesystem of a claim (default: never)", "--freeze");

    public static Command Create(Mode mode)
    {
        Argument<string[]> volumes = Volumes(mode);
        Command command = new("create", "Take a snapshot while the volume is in use")
        {
            volumes,
            SnapshotOptions.Vm,
            SnapshotOptions.Name,
            SnapshotOptions.TargetIn(mode),
            mode.ForCluster(SnapshotOptions.Full, "it concerns a backup. Use `backup create`"),
            mode.ForCluster(Freeze, "it is for claims. `vm snapshot` freezes a VM"),
            WaitOptions.Wait,
        };
        return mode.Request(
            command, (installation, parsed, token) => RunAsync(installation, parsed, parsed.GetValue(volumes) ?? [], token));
    }

    public static Argument<string[]> Volumes(Mode mode)
    {
        Argument<string[]> volumes = new("volume")
        {
            Description = $"Name of a volume {(mode.IsLocal ? "(optional if there is only one)" : "or claim")}. "
                + "Several form a group with one point in time",
            Arity = ArgumentArity.ZeroOrMore,
        };
        volumes.CompletionSources.AddRange(mode.IsLocal ? [] : [VolumeNames.Complete]);
        return volumes;
    }

    /// <summary>The volumes that the user has named, the disks of the VM, or the only volume of a local installation.</summary>
    public static async Task<string[]> SelectAsync(IInstallation installation, string[] names, string? vm, CancellationToken token)
    {
        string[] selected = (names, vm) switch
        {
            ([_, ..], null) => names,
            ([], not null) => [.. (await installation.Vms.GetAsync(vm, token)).WithPresentDisks().VolumeNames()],
            ([], null) when installation.Mode.IsLocal => [(await installation.Volumes.GetAsync(null, allNamespaces: false, token)).Name],
            _ => throw new CommandException(ExitCode.Usage, "name either volumes, or a VM with --vm"),
        };
        SnapshotNames.RequireGroup(selected);
        return selected;
    }

    /// <summary>Waits until the snapshot is taken and uploaded.</summary>
    /// <returns>Outcome continues a sentence about the snapshot.</returns>
    public static async Task<(string Outcome, SnapshotStatus Status)> WaitAsync(
        IInstallation installation, SnapshotRow row, TimeSpan? timeout, CancellationToken token, GuestOS guest = GuestOS.Other)
    {
        string cancel = $"It is taken as soon as possible. To cancel it, run `{installation.Mode.Command} snapshot delete {row.Name}`";
        TimeSpan ofCut = timeout ?? (row.Snapshot.Spec.Vm is null ? WaitOptions.RequestTimeout : GuestAgentTimeouts.Snapshot(guest));
        row = await installation.UntilAsync(row, status => status?.Time is not null, ofCut, cancel, token);
        if (row.Snapshot.Spec.BackupTarget is not { } target)
        {
            return ("is taken", row.Status);
        }

        row = await installation.UntilAsync(
            row,
            status => status?.Backup is { } upload
                && (upload.Reference is not null || (upload.Reason is { } reason && !Transient.Contains(reason, StringComparer.Ordinal))),
            timeout ?? StatusWaits.CopyTimeout,
            "The snapshot is taken, and its upload continues",
            token);
        return row.Status.Backup! switch
        {
            { Damage: { } loss } => throw new CommandException(ExitCode.Failed, $"{row.Name} is taken and uploaded, but {loss.Message}"),
            { Reference: not null } done => ($"is taken. Its backup has added {Documents.Size(done.StoredBytes)} to {target}", row.Status),
            var failed => throw new CommandException(
                ExitCode.Failed,
                $"{row.Name} is taken, but its upload failed and is repeated. {failed.Reason}: {failed.Message?.TrimEnd('.')}. "
                + $"To give it up, run `{installation.Mode.Command} snapshot delete {row.Group ?? row.Name}`"),
        };
    }

    private static async Task<int> RunAsync(IInstallation installation, ParseResult parsed, string[] names, CancellationToken token)
    {
        (string? vm, string? name) = (parsed.GetValue(SnapshotOptions.Vm), parsed.GivenName());
        SnapshotSpec spec = new()
        {
            Vm = vm,
            BackupTarget = parsed.GetValue(SnapshotOptions.Target),
            FullBackup = parsed.GetValue(SnapshotOptions.Full) ? true : null,
            Freeze = vm is null ? parsed.GetValue(Freeze) : FreezePolicy.Never,
        };
        if (vm is not null && parsed.GetValue(Freeze) is not null)
        {
            throw new CommandException(ExitCode.Usage, $"--freeze is for claims. `{CalledAs.Command} vm snapshot` freezes a VM");
        }

        if (spec is { FullBackup: true, BackupTarget: null })
        {
            throw new CommandException(ExitCode.Usage, "--full needs --backup-target");
        }

        string[] volumes = await SelectAsync(installation, names, vm, token);
        IReadOnlyList<SnapshotRow> rows = await installation.Snapshots.CreateAsync(name, volumes, spec, parsed.GivenTimeout(), token);
        foreach (SnapshotRow row in rows)
        {
            (string outcome, SnapshotStatus status) = parsed.GetValue(WaitOptions.Wait)
                ? await WaitAsync(installation, row, parsed.GivenTimeout(), token)
                : ("is requested", row.Status);
            Console.WriteLine($"snapshot {installation.NameOf(row.Namespace, row.Name)} {outcome}"
                + (rows.Count > 1 ? $", in the group {row.Group}" : "")
                + (parsed.GetValue(Freeze) is not null && status.Consistency is { } state ? $" ({state})" : ""));
        }

        return ExitCode.Ok;
    }
}
