using System.CommandLine;
using Colo.Cli.Installation;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Output;
using Colo.Contracts;
using Colo.Kubernetes;

namespace Colo.Cli.Snapshots;

internal static class RestoreCommand
{
    private static readonly Argument<string> NewName =
        new("new-name") { Description = "Name of the copy. A group gives NEW-NAME-FORMER-NAME for each member" };

    private static readonly Option<string?> StorageClass = new("--storage-class")
    {
        Description = "StorageClass of a new claim (default: that of the former one)",
        HelpName = "NAME",
    };

    public static Command Create(Mode mode)
    {
        string copy = mode.IsLocal ? "a new volume" : "a new claim, or into a new volume if it had no claim";
        Command command = new("restore", $"Copy a snapshot into {copy}")
        {
            SnapshotOptions.Snapshot,
            NewName,
            mode.ForCluster(StorageClass, "a local volume has no claim"),
            mode.ForCluster(SnapshotOptions.SkipDamaged, "it reads from a backup. Use `backup restore`"),
            WaitOptions.Wait,
        };
        return mode.Request(command, RunAsync);
    }

    /// <summary>The settings of the snapshot's volume, or the defaults if that is gone. The operator chooses the nodes.</summary>
    public static ReplicatedVolumeSpec SpecFor(SnapshotRow row, ReplicatedVolumeSpec? origin)
    {
        ByteQuantity size = row.Status.Size!.Value;
        ReplicatedVolumeSpec spec = origin ?? new() { Size = size };
        return spec with
        {
            Size = size,
            Source = new() { Snapshot = row.Key.Name },
            Placement = spec.Placement with { PrimaryNode = "", SecondaryNode = "" },
        };
    }

    /// <summary>Only a local guest connects by itself.</summary>
    public static void Announce(Mode mode, string volume, ReplicatedVolumeStatus status) => Console.WriteLine(
        $"{volume} is restored{(mode.IsLocal ? $". Its guest connects to{Environment.NewLine}  {status.Endpoint?.Uri}" : "")}");

    public static void WriteSkipped(string volume, BackupLoss? loss)
    {
        Console.WriteLine(loss is null
            ? $"{volume}: no block is skipped"
            : $"{volume}: {Documents.Size(loss.LostBytes)} are lost, and read as zeroes. Check its filesystem. In bytes, OFFSET+LENGTH:");
        foreach (string range in loss?.Ranges ?? [])
        {
            Console.WriteLine($"  {Printable.Of(range)}");
        }

        if (loss?.LostBytes > loss?.Ranges.Sum(range => long.TryParse(range.Split('+')[^1], out long length) ? length : 0))
        {
            Console.WriteLine("  and more. After the restore, the log of colo-backup lists up to 10,000");
        }
    }

    private static async Task<int> RunAsync(IInstallation installation, ParseResult parsed, CancellationToken token)
    {
        string newName = SnapshotNames.RequireForVolume(parsed.GetValue(NewName)!);
        IReadOnlyList<SnapshotRow> rows = await installation.Snapshots.NamedAsync(parsed.GetValue(SnapshotOptions.Snapshot)!, token);

        // A local restore starts the agents that do not run, so only its fill finds out what they can read.
        IReadOnlyList<SnapshotRow> sources =
            installation is ClusterConnection cluster ? await ReadableAsync(cluster, parsed, rows, token) : rows;
        List<(string Shown, ObjectKey? Volume)> begun = [];
        List<ReplicatedVolume> volumes = [];
        foreach ((SnapshotRow row, SnapshotRow source) in rows.Zip(sources))
        {
            (string space, string? former) = (row.Key.Namespace, row.Snapshot.Spec.Volume);
            string name = SnapshotNames.OfMember(newName, row.Claim?.Name ?? former ?? row.Name, rows.Count);
            ReplicatedVolumeSpec? origin =
                former is null ? null : (await installation.Manifests.FindVolumeAsync(space, former, token))?.Spec;
            if (row.Claim is null)
            {
                ObjectMetadata metadata = new() { Name = SnapshotNames.RequireForVolume(name), Namespace = space };
                volumes.Add(new() { Metadata = metadata, Spec = SpecFor(source, origin) });
                begun.Add((name, new(space, name)));
            }
            else
            {
                ClaimRestore claim = new((ClusterConnection)installation, source, name);
                begun.Add((Claims.Prefix + name, await claim.BeginAsync(parsed.GetValue(StorageClass), origin, token)));
            }
        }

        await installation.Manifests.CreateAsync(volumes, token);
        foreach (((string shown, ObjectKey? volume), SnapshotRow source) in begun.Zip(sources))
        {
            if (parsed.GetValue(SnapshotOptions.SkipDamaged) || source.Snapshot.Spec.SkipDamaged == true)
            {
                WriteSkipped(shown, SalvagedSnapshots.IsReadFromBackup(source.Status) ? source.Status.Backup?.Damage : null);
            }

            if (volume is { } key && parsed.GetValue(WaitOptions.Wait))
            {
                FillWatch watch = FillWatch.Of(installation, key, shown);
                Announce(installation.Mode, shown, await watch.UntilReadyAsync(parsed.GivenTimeout(), token));
            }
            else
            {
                Console.WriteLine($"{shown} is created. {(volume is null ? "It is restored for its first pod" : "The restore runs")}");
            }
        }

        return ExitCode.Ok;
    }

    /// <summary>The snapshots to copy. With --skip-damaged, those of damaged backups are replaced.</summary>
    private static async Task<IReadOnlyList<SnapshotRow>> ReadableAsync(
        ClusterConnection cluster, ParseResult parsed, IReadOnlyList<SnapshotRow> rows, CancellationToken token)
    {
        List<SnapshotRow> sources = [];
        foreach (SnapshotRow row in rows)
        {
            sources.Add(parsed.GetValue(SnapshotOptions.SkipDamaged)
                ? await SalvagedSnapshots.PrepareAsync(new(cluster, parsed.GivenTimeout()), row, token)
                : row);
        }

        if (sources.Find(row => !row.IsReadable) is { } unready)
        {
            string hint = unready.Status.Backup?.Damage is { LostBytes: > 0, Reason: not UnreadableBlocks.Reason }
                ? ". --skip-damaged restores the rest"
                : "";
            throw new CommandException(
                ExitCode.Failed, $"the snapshot {unready.Name} is {unready.Phase}. {unready.Status.Message}{hint}".TrimEnd());
        }

        return sources;
    }
}
