using System.CommandLine;
using System.Text.Json;
using Colo.Cli.Backups;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Output;
using Colo.Contracts;
using Colo.Kubernetes;

namespace Colo.Cli.Snapshots;

internal static class RestoreCommand
{
    private static readonly Argument<string> NewName = new("new-name")
    {
        Description = "Name of the new claim or volume. A group gives NEW-NAME-FORMER-NAME for each member",
    };

    private static readonly Option<string?> StorageClass = new("--storage-class")
    {
        Description = "StorageClass of a new claim (default: that of the former one)",
        HelpName = "NAME",
    };

    public static Command Create()
    {
        Command command = new("restore", "Copy a snapshot into a new claim, or into a new volume if it had no claim")
        {
            SnapshotOptions.Snapshot, NewName, StorageClass, CheckReport.SkipDamaged, WaitOptions.Wait,
        };
        command.SetAction(RunAsync);
        return command.OnCluster();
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

    public static Task CreateAsync(this VolumeClient volumes, ReplicatedVolume volume, CancellationToken token) =>
        volumes.CreateAsync(
            volume.Metadata.Namespace, JsonSerializer.SerializeToNode(volume, VolumeDocument.JsonOptions)!.AsObject(), token);

    private static async Task RunAsync(ParseResult parsed, CancellationToken token)
    {
        string newName = SnapshotNames.RequireForVolume(parsed.GetValue(NewName)!);
        using ClusterConnection cluster = parsed.Connect(WaitOptions.ReadTimeout);
        VolumeClient volumes = new(cluster);
        IReadOnlyList<SnapshotRow> rows = await new SnapshotClient(cluster).NamedAsync(parsed.GetValue(SnapshotOptions.Snapshot)!, token);
        bool skips = parsed.GetValue(CheckReport.SkipDamaged);
        List<SnapshotRow> sources = [];
        foreach (SnapshotRow row in rows)
        {
            sources.Add(skips ? await SalvagedSnapshots.PrepareAsync(parsed, new(cluster), row, token) : row);
        }

        if (sources.Find(row => row.Phase is not (SnapshotPhase.Ready or SnapshotPhase.Uploading)) is { } unready)
        {
            string hint = unready.Status.Backup?.Damage is { LostBytes: > 0, Reason: not UnreadableBlocks.Reason }
                ? ". --skip-damaged restores the rest"
                : "";
            throw new CommandException(
                ExitCode.Failed, $"the snapshot {unready.Name} is {unready.Phase}. {unready.Status.Message}{hint}".TrimEnd());
        }

        List<(string Shown, ObjectKey? Volume)> begun = [];
        foreach ((SnapshotRow row, SnapshotRow source) in rows.Zip(sources))
        {
            string name = SnapshotNames.OfMember(newName, row.Claim?.Name ?? row.Snapshot.Spec.Volume ?? row.Name, rows.Count);
            ReplicatedVolumeSpec? origin =
                row.Snapshot.Spec.Volume is { } former ? (await volumes.FindAsync(row.Key.Namespace, former, token))?.Volume?.Spec : null;
            ObjectKey? volume = row.Claim is null
                ? await CreateVolumeAsync(volumes, source, name, origin, token)
                : await new ClaimRestore(cluster, source, name).BeginAsync(parsed.GetValue(StorageClass), origin, token);
            begun.Add((row.Claim is null ? name : Claims.Prefix + name, volume));
            if (skips || source.Snapshot.Spec.SkipDamaged == true)
            {
                CheckReport.WriteSkipped(
                    begun[^1].Shown, SalvagedSnapshots.IsReadFromBackup(source.Status) ? source.Status.Backup?.Damage : null);
            }
        }

        foreach ((string shown, ObjectKey? volume) in begun)
        {
            if (volume is { } key && parsed.GetValue(WaitOptions.Wait))
            {
                await new FillWatch(shown, cancel => volumes.TryReadStatusAsync(key.Namespace, key.Name, cancel))
                    .UntilReadyAsync(parsed.TimeoutOfCopy(), token);
                Console.WriteLine($"{shown} is restored");
            }
            else
            {
                Console.WriteLine($"{shown} is created. {(volume is null ? "It is restored for its first pod" : "The restore runs")}");
            }
        }
    }

    private static async Task<ObjectKey> CreateVolumeAsync(
        VolumeClient volumes, SnapshotRow row, string name, ReplicatedVolumeSpec? origin, CancellationToken token)
    {
        ObjectKey key = new(row.Key.Namespace, SnapshotNames.RequireForVolume(name));
        if (await volumes.FindAsync(key.Namespace, key.Name, token) is not null)
        {
            throw new CommandException(ExitCode.Usage, $"a volume '{name}' exists already. Choose another name");
        }

        ObjectMetadata metadata = new() { Name = name, Namespace = key.Namespace };
        await volumes.CreateAsync(new() { Metadata = metadata, Spec = SpecFor(row, origin) }, token);
        return key;
    }
}
