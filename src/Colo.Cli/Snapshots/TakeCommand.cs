using System.CommandLine;
using System.Text.Json.Nodes;
using Colo.Cli.Backups;
using Colo.Cli.Installation;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Output;
using Colo.Contracts;

namespace Colo.Cli.Snapshots;

internal static class TakeCommand
{
    /// <summary>An upload recovers from these failures by itself.</summary>
    private static readonly string[] Transient = ["StoreUnavailable", "SourceUnavailable", "RepositoryLocked", "TargetUnavailable"];

    private static readonly Argument<string[]> Volumes = new("volume")
    {
        Description = "Name of a volume or claim. Several form a group with one point in time",
        Arity = ArgumentArity.ZeroOrMore,
        CompletionSources = { VolumeNames.Complete },
    };

    public static readonly Option<string?> Target = new("--backup-target")
    {
        Description = "Also upload it to this backup target of the chart",
        HelpName = "NAME",
    };

    private static readonly Option<FreezePolicy?> Freeze =
        CommonOptions.Choice<FreezePolicy>("Policy for freezing the filesystem of a claim (default: never)", "--freeze");

    public static Command Create()
    {
        Command command = new("create", "Take a snapshot while the volume is in use")
        {
            Volumes, SnapshotOptions.Vm, SnapshotOptions.Name, Target, CheckReport.Full, Freeze, WaitOptions.Wait,
        };
        command.SetAction(RunAsync);
        return command.OnCluster();
    }

    /// <summary>Takes a new backup of a snapshot's volume, to the same target.</summary>
    public static async Task BackUpAgainAsync(ParseResult parsed, SnapshotClient client, SnapshotRow former, CancellationToken token)
    {
        ListedVolume volume = await new VolumeClient(client.Cluster).FindAsync(former.Key.Namespace, former.Snapshot.Spec.Volume!, token)
            ?? throw new CommandException(ExitCode.Failed, "its volume is gone");
        string name = SnapshotNames.Dated($"repair-{former.Claim?.Name ?? volume.Name}", DateTimeOffset.UtcNow);
        SnapshotRow row = (await CreateAsync(client, [volume], name, new() { BackupTarget = former.Snapshot.Spec.BackupTarget }, token))[0];
        Console.WriteLine($"snapshot {row.Namespace}/{row.Name} {await WaitAsync(parsed, client, row, token)}");
    }

    private static async Task RunAsync(ParseResult parsed, CancellationToken token)
    {
        (string[] names, string? vm) = (parsed.GetValue(Volumes) ?? [], parsed.GetValue(SnapshotOptions.Vm));
        if ((names.Length == 0) == (vm is null))
        {
            throw new CommandException(ExitCode.Usage, "name either volumes and claims, or a VM with --vm");
        }

        SnapshotSpec backup = new()
        {
            BackupTarget = parsed.GetValue(Target),
            FullBackup = parsed.GetValue(CheckReport.Full) ? true : null,
            Freeze = parsed.GetValue(Freeze),
        };
        if (vm is not null && backup.Freeze is not null)
        {
            throw new CommandException(ExitCode.Usage, $"--freeze is for claims. `{CalledAs.Command} vm snapshot` freezes a VM");
        }

        backup = vm is null ? backup : backup with { Vm = vm, Freeze = FreezePolicy.Never };
        if (backup is { FullBackup: true, BackupTarget: null })
        {
            throw new CommandException(ExitCode.Usage, "--full needs --backup-target");
        }

        string subject = vm ?? (names is [var only] ? only.Split('/')[^1] : "group");
        string? chosen = parsed.GetValue(SnapshotOptions.Name) is { } given ? SnapshotNames.Require(given) : null;
        SnapshotOptions.RequireGroup(names);
        using ClusterConnection cluster = parsed.Connect(WaitOptions.ReadTimeout);
        names = vm is null ? names : [.. (await new VmClient(cluster).GetAsync(vm, token)).VolumeNames()];
        List<ListedVolume> volumes = [];
        foreach (string name in names)
        {
            volumes.Add(await VolumeLookup.FindAsync(new(cluster), name, allNamespaces: false, token));
        }

        SnapshotClient client = new(cluster);
        string group = chosen ?? SnapshotNames.Dated(subject, DateTimeOffset.UtcNow);
        IReadOnlyList<SnapshotRow> rows = await CreateAsync(client, volumes, group, backup, token);
        foreach (SnapshotRow row in rows)
        {
            string outcome = parsed.GetValue(WaitOptions.Wait) ? await WaitAsync(parsed, client, row, token) : "is requested";
            SnapshotConsistency? state =
                parsed.GetValue(Freeze) is null ? null : (await client.FindAsync(row.Key, token))?.Status?.Consistency;
            Console.WriteLine($"snapshot {row.Namespace}/{row.Name} {outcome}{(rows.Count > 1 ? $", in the group {group}" : "")}"
                + (state is null ? "" : $" ({state})"));
        }
    }

    private static async Task<IReadOnlyList<SnapshotRow>> CreateAsync(
        SnapshotClient client, List<ListedVolume> volumes, string name, SnapshotSpec backup, CancellationToken token)
    {
        SnapshotOptions.RequireGroup([.. volumes.Select(volume => volume.Name)]);
        if (volumes.DistinctBy(volume => volume.Namespace, StringComparer.Ordinal).Count() != 1)
        {
            throw new CommandException(ExitCode.Usage, "a group needs either only claims or only other volumes, and at least one");
        }

        Claims claims = await Claims.ReadAsync(client.Cluster, token);
        Dictionary<string, JsonNode> persistent =
            volumes.Exists(volume => claims.Of(volume) is not null) ? await ClusterObjects.PersistentSpecsAsync(client.Cluster, token) : [];
        string? group =
            volumes.Count > 1 || backup.Vm is not null ? SnapshotClient.GroupName(name, claims.Of(volumes[0])?.Namespace) : null;
        List<SnapshotRow> rows = [];
        try
        {
            foreach (ListedVolume volume in volumes)
            {
                VolumeClaim? claim = claims.Of(volume);
                string member = SnapshotNames.OfMember(name, claim?.Name ?? volume.Name, volumes.Count);
                ReplicatedVolumeSnapshot created = await client.CreateAsync(
                    new()
                    {
                        Metadata = new()
                        {
                            Name = SnapshotClient.ObjectName(member, claim),
                            Namespace = volume.Namespace,
                            Annotations = claim is null ? null : SnapshotClient.OriginAnnotations(
                                claim,
                                await ClaimOrigins.ReadAsync(client.Cluster, claim, persistent.GetValueOrDefault(volume.Name), token)),
                        },
                        Spec = backup with { Volume = volume.Name, Group = group, GroupSize = volumes.Count },
                    },
                    token);
                rows.Add(claim is null ? new(created) : SnapshotRow.OfClaim(created, claim, client.Cluster.Namespace));
            }

            return rows;
        }
        catch (CommandException)
        {
            // An incomplete group would wait for ever.
            await Task.WhenAll(rows.Select(row => client.DeleteAsync(row, token)));
            throw;
        }
    }

    public static async Task<string> WaitAsync(ParseResult parsed, SnapshotClient client, SnapshotRow row, CancellationToken token)
    {
        string cancel = $"It is taken as soon as possible. To cancel it, run `{CalledAs.Command} snapshot delete {row.Name}`";
        TimeSpan timeout = row.Snapshot.Spec.Vm is null
            ? parsed.TimeoutOfRequest()
            : parsed.GetValue(WaitOptions.Timeout)?.Value ?? GuestAgentTimeouts.Snapshot;
        await client.UntilAsync(row, status => status?.Time is not null, timeout, cancel, token);
        if (row.Snapshot.Spec.BackupTarget is not { } target)
        {
            return "is taken";
        }

        SnapshotStatus? ended = await client.UntilAsync(
            row,
            status => status?.Backup is { } upload
                && (upload.Reference is not null || (upload.Reason is { } reason && !Transient.Contains(reason, StringComparer.Ordinal))),
            parsed.TimeoutOfCopy(),
            "The snapshot is taken, and its upload continues",
            token);
        if (ended!.Backup?.Damage is { } loss)
        {
            throw new CommandException(ExitCode.Failed, $"{row.Name} is taken and uploaded, but {loss.Message}");
        }

        return ended.Backup is { Reference: not null } backup
            ? $"is taken. Its backup has added {Documents.Size(backup.StoredBytes)} to {target}"
            : throw new CommandException(
                ExitCode.Failed,
                $"{row.Name} is taken, but its upload failed and is repeated. {ended.Backup!.Reason}: {ended.Backup.Message}");
    }
}
