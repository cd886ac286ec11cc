using System.CommandLine;
using Colo.Benchmarks;
using Colo.Benchmarks.Experiments;
using Colo.Benchmarks.Growth;
using Colo.Benchmarks.Stacks;

RootCommand root = new("Compares our speed with QEMU's block replication, qemu-nbd and nbdkit, using the same fio jobs.")
{
    ServeCommand.Create(),
    EmptyVolumes.Create(),
    SnapshotCosts.Create(),
    BackupSpeed.Create(),
    FrequentBackups.Create(),
    BuildComparison.Create(),
    ThreeCopies.Create(),
    Neighbours.Create(),
    GrowthCommand.Create(),
    GuestDisks.Create(),
};
BenchCommand.AddTo(root);

// After a signal, the experiment needs time to stop its servers and delete their files.
return await root.Parse(args).InvokeAsync(new InvocationConfiguration { ProcessTerminationTimeout = TimeSpan.FromMinutes(2) });
