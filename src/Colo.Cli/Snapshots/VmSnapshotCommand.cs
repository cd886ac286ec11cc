using System.CommandLine;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Output;
using Colo.Contracts;

namespace Colo.Cli.Snapshots;

internal static class VmSnapshotCommand
{
    public static readonly Option<FreezePolicy?> Freeze =
        CommonOptions.Choice<FreezePolicy>("Policy for freezing the filesystems of the guest (default: if possible)", "--freeze");

    public static Command Create(Argument<string> vm)
    {
        Command command = new("snapshot", "Take a snapshot of all disks and of the VM's definition")
        {
            vm, SnapshotOptions.Name, TakeCommand.Target, Freeze, WaitOptions.Wait,
        };
        command.SetAction((parsed, token) => RunAsync(parsed, parsed.GetValue(vm)!, token));
        return command.OnCluster();
    }

    private static async Task RunAsync(ParseResult parsed, string vmName, CancellationToken token)
    {
        string? chosen = parsed.GetValue(SnapshotOptions.Name) is { } given ? SnapshotNames.Require(given) : null;
        using ClusterConnection cluster = parsed.Connect(WaitOptions.ReadTimeout);
        ProtectedVirtualMachine vm = await new VmClient(cluster).GetAsync(vmName, token);
        SnapshotClient client = new(cluster);
        SnapshotSpec spec = new()
        {
            Vm = vmName,
            Group = chosen ?? SnapshotNames.Dated(vmName, DateTimeOffset.UtcNow),
            GroupSize = vm.Spec.Disks.Count,
            Freeze = parsed.GetValue(Freeze),
            BackupTarget = parsed.GetValue(TakeCommand.Target),
        };
        List<SnapshotRow> rows = await EnsureAsync(client, vm, spec, token);
        if (!parsed.GetValue(WaitOptions.Wait))
        {
            Console.WriteLine($"snapshot {spec.Group} of {cluster.Namespace}/{vmName} is requested");
            return;
        }

        foreach (SnapshotRow row in rows)
        {
            Console.WriteLine($"{row.Name} {await TakeCommand.WaitAsync(parsed, client, row, token)}");
        }

        Console.WriteLine($"snapshot {spec.Group} of {cluster.Namespace}/{vmName} is complete. "
            + (await client.FindAsync(rows[0].Key, token))?.Status?.Consistency switch
            {
                SnapshotConsistency.Frozen => "The guest was frozen",
                SnapshotConsistency.Stopped => "The VM was stopped",
                SnapshotConsistency.CrashConsistent when spec.Freeze == FreezePolicy.Never => "It is crash-consistent",
                SnapshotConsistency.CrashConsistent => $"It is crash-consistent. `kubectl events -n {cluster.Namespace}` says why",
                _ => throw new CommandException(
                    ExitCode.Failed, $"the snapshot {spec.Group} has only the disks. Upgrade the operator and its CRDs"),
            });
    }

    /// <summary>Creates the members that an earlier run with this name has not.</summary>
    private static async Task<List<SnapshotRow>> EnsureAsync(
        SnapshotClient client, ProtectedVirtualMachine vm, SnapshotSpec spec, CancellationToken token)
    {
        ReplicatedVolumeSnapshot[] wanted =
        [
            .. vm.Spec.Disks.Select(disk => new ReplicatedVolumeSnapshot
            {
                Metadata = new() { Name = $"{spec.Group}-{disk.Name}", Namespace = vm.Metadata.Namespace },
                Spec = spec with { Volume = vm.VolumeNameOf(disk) },
            }),
        ];
        List<SnapshotRow> rows =
        [
            .. (await client.ListAsync(vm.Metadata.Namespace, token)).Where(row => row.Snapshot.Spec.Group == spec.Group
                || row.Name == spec.Group || wanted.Any(member => member.Metadata.Name == row.Name)),
        ];
        if (rows.Exists(row => row.Snapshot.Metadata.DeletionTimestamp is not null || !wanted.Any(w => w.Spec == row.Snapshot.Spec)))
        {
            throw new CommandException(ExitCode.Usage, $"another snapshot is named {spec.Group}. Choose another name");
        }

        if (rows.Select(row => row.Status.Time).FirstOrDefault(time => time is not null) is { } taken)
        {
            Console.WriteLine(rows.Exists(row => row.Phase is SnapshotPhase.Pending or SnapshotPhase.Uploading)
                ? $"snapshot {spec.Group} was taken at {taken:u}, and is not complete yet"
                : throw new CommandException(ExitCode.Usage, $"a snapshot '{spec.Group}' exists already. It was taken at {taken:u}"));
        }

        int existing = rows.Count;
        try
        {
            foreach (ReplicatedVolumeSnapshot member in wanted.Where(member => !rows.Exists(row => row.Snapshot.Spec == member.Spec)))
            {
                rows.Add(new(await client.CreateAsync(member, token)));
            }

            return rows;
        }
        catch (CommandException)
        {
            // An incomplete group would wait for ever.
            await Task.WhenAll(rows.Skip(existing).Select(row => client.DeleteAsync(row, token)));
            throw;
        }
    }
}
