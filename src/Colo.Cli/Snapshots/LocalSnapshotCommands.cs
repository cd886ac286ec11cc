using System.CommandLine;
using Colo.Cli.Installation.Local;
using Colo.Cli.Output;
using Colo.Contracts;
using Colo.Control;

namespace Colo.Cli.Snapshots;

internal static class LocalSnapshotCommands
{
    public static readonly TimeSpan RequestTimeout = TimeSpan.FromSeconds(60);

    public static Command Create() => new("snapshot", "Take snapshots of volumes, and return to them")
    {
        Take(), List(), Delete(), Revert(), Restore(), LocalExportCommands.OfSnapshot(),
    };

    public static Argument<string[]> Volumes() => new("volume")
    {
        Description = "Name of the volume (optional if there is only one). Several form a group with one point in time",
        Arity = ArgumentArity.ZeroOrMore,
    };

    public static Option<Duration> CopyTimeout() =>
        CommonOptions.Timeout("How long to wait for the result", SnapshotOptions.CopyTimeout.TotalSeconds);

    public static async Task<ReplicatedVolumeStatus> StatusAsync(LocalLayout layout, string volume, CancellationToken token) =>
        (await new LocalInstallation(layout, RequestTimeout).Volumes.FindAsync("", volume, token))?.Status
            ?? throw new CommandException(ExitCode.NotRunning, $"the control loop does not answer. See {layout.ControlLog}");

    /// <summary>Adds volumes like `up`. One that exists with the same source is an earlier attempt, which continues.</summary>
    public static async Task AddVolumesAsync(LocalLayout layout, IReadOnlyList<ReplicatedVolume> volumes, CancellationToken token)
    {
        foreach (LocalVolume known in LocalState.Load(layout)?.Volumes ?? [])
        {
            if (volumes.FirstOrDefault(volume => volume.Metadata.Name == known.Name) is { } wanted
                && (wanted.Spec.Source != known.Manifest.Spec.Source
                    || SnapshotLoop.RecordOf(layout, known.Uid).Read() is { AwaitsFill: false }))
            {
                throw new CommandException(ExitCode.Usage, $"a volume '{known.Name}' exists already. Choose another name");
            }
        }

        await LocalSetup.ApplyAsync(layout, new(volumes, []), foreground: false, restart: false, token);
    }

    public static void Announce(string volume, ReplicatedVolumeStatus status) =>
        Console.WriteLine($"{volume} is restored. Its guest connects to{Environment.NewLine}  {status.Endpoint?.Uri}");

    private static Command Take()
    {
        Argument<string[]> volumes = Volumes();
        Option<Duration> timeout = CommonOptions.Timeout("How long to wait for the result", RequestTimeout.TotalSeconds);
        Command command = new("create", "Take a snapshot while the guest runs")
        {
            volumes, SnapshotOptions.Vm, SnapshotOptions.Name, timeout,
        };
        command.SetAction(async (parsed, token) =>
        {
            SnapshotRequest request = new(SnapshotVerb.Create, parsed.GetValue(SnapshotOptions.Name))
            {
                Volumes = parsed.GetValue(volumes) ?? [],
                Vm = parsed.GetValue(SnapshotOptions.Vm),
            };
            foreach (LocalSnapshot taken in (await request.SendAsync(parsed.Layout(), parsed.GetValue(timeout), token)).Taken)
            {
                Console.WriteLine($"snapshot {taken.Name} is taken{(taken.Group is null ? "" : $", in the group {taken.Group}")}");
            }
        });
        return command;
    }

    private static Command List()
    {
        Argument<string?> volume = new("volume") { Description = "Show only this volume's", Arity = ArgumentArity.ZeroOrOne };
        Command command = new("list", "Show the snapshots, oldest first") { volume, Documents.Format };
        command.SetAction(async (parsed, token) =>
        {
            SnapshotRequest request = new(SnapshotVerb.List) { Volumes = parsed.GetValue(volume) is { } name ? [name] : [] };
            IReadOnlyList<ReplicatedVolumeSnapshot> all = (await request.SendAsync(parsed.Layout(), RequestTimeout, token)).Listed;
            SnapshotTable.Write(
                [.. all.Select(s => new SnapshotRow(s))], namespaces: false, parsed.GetValue(Documents.Format), "no snapshots");
        });
        return command;
    }

    private static Command Delete()
    {
        Command command = new("delete", "Delete a snapshot. Its space is freed in the background") { SnapshotOptions.Snapshot };
        command.SetAction(async (parsed, token) =>
        {
            string name = parsed.GetValue(SnapshotOptions.Snapshot)!;
            await new SnapshotRequest(SnapshotVerb.Delete, name).SendAsync(parsed.Layout(), RequestTimeout, token);
            Console.WriteLine($"snapshot {name} is deleted");
        });
        return command;
    }

    private static Command Revert()
    {
        Option<Duration> timeout = CopyTimeout();
        Command command = new("revert", "Return a volume without a guest to a snapshot. A new snapshot keeps its present content")
        {
            SnapshotOptions.Snapshot, timeout,
        };
        command.SetAction((parsed, token) =>
            RevertAsync(parsed.Layout(), parsed.GetValue(SnapshotOptions.Snapshot)!, parsed.GetValue(timeout), token));
        return command;
    }

    public static async Task RevertAsync(LocalLayout layout, string name, TimeSpan timeout, CancellationToken token)
    {
        SnapshotReply begun = await new SnapshotRequest(SnapshotVerb.Revert, name).SendAsync(layout, timeout, token);
        LocalSnapshot first = begun.Taken[0];
        Console.WriteLine(first.Name == name || first.Group == name
            ? "this replaces the revert that had not ended"
            : $"the snapshot {first.Group ?? first.Name} holds the former content");
        LocalVolume[] volumes = [.. LocalState.LoadRequired(layout).Volumes.Where(v => begun.Taken.Any(s => s.VolumeUid == v.Uid))];
        await FillWatch.UntilAllReadyAsync(
            [.. volumes.Select(volume => new FillWatch(volume.Name, t => RevertStatusAsync(layout, volume, t)))], timeout, token);
        foreach (LocalVolume volume in volumes)
        {
            Console.WriteLine($"{volume.Name} is reverted to {name}");
        }
    }

    /// <summary>Reads the record first, because the status may still be the one from before the revert.</summary>
    private static async Task<ReplicatedVolumeStatus?> RevertStatusAsync(LocalLayout layout, LocalVolume volume, CancellationToken token)
    {
        VolumeRecord? record = SnapshotLoop.RecordOf(layout, volume.Uid).Read();
        ReplicatedVolumeStatus status = await StatusAsync(layout, volume.Name, token);
        return record is { AwaitsFill: false } || status.Fill is not null ? status : null;
    }

    private static Command Restore()
    {
        Argument<string> target = new("new-volume") { Description = "Name of the new volume. A group gives NEW-VOLUME for each volume" };
        Option<Duration> timeout = CopyTimeout();
        Command command = new("restore", "Copy a snapshot into a new volume") { SnapshotOptions.Snapshot, target, timeout };
        command.SetAction(async (parsed, token) =>
        {
            LocalLayout layout = parsed.Layout();
            LocalState state = LocalState.LoadRequired(layout);
            IReadOnlyList<LocalSnapshot> snapshots =
                SnapshotStore.Named(SnapshotStore.Load(layout, state), parsed.GetValue(SnapshotOptions.Snapshot)!);
            ReplicatedVolume[] volumes =
            [
                .. from snapshot in snapshots
                   let origin = state.Volumes.First(volume => volume.Uid == snapshot.VolumeUid).Manifest
                   let name = SnapshotNames.OfMember(parsed.GetValue(target)!, origin.Metadata.Name, snapshots.Count)
                   select new ReplicatedVolume
                   {
                       Metadata = new() { Name = SnapshotNames.RequireForVolume(name), Namespace = origin.Metadata.Namespace },
                       Spec = origin.Spec with { Size = new(snapshot.SizeBytes), Source = new() { Snapshot = snapshot.Name } },
                   },
            ];
            await AddVolumesAsync(layout, volumes, token);
            foreach (string name in volumes.Select(volume => volume.Metadata.Name))
            {
                FillWatch watch = new(name, async t => await StatusAsync(layout, name, t));
                Announce(name, await watch.UntilReadyAsync(parsed.GetValue(timeout), token));
            }
        });
        return command;
    }
}
