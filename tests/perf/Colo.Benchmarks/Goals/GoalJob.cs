using Colo.Benchmarks.Load;
using Colo.Benchmarks.Stacks;

namespace Colo.Benchmarks.Goals;

/// <summary>A job of the default run, the part of the volume that it covers, and the stacks that run it.</summary>
internal sealed record GoalJob(string Group, FioJob Load, GoalArea Area, params string[] Stacks)
{
    public const string Nbd = "nbd";
    public const string Claim = "claim";

    public const string Ours = StackRecipes.Ours;
    public const string Large = "colo-1t";
    public const string Qemu = "qemu";
    public const string Nbdkit = "nbdkit";
    public const string Local = "local";
    public const string Floor = "floor";

    public const long LargeBytes = 1L << 40;
    private const long SparseBytes = 200L << 30;

    public static FioJob Sequential { get; } = new("1m-write", "write", 1 << 20, 4, IsThroughput: true);

    public static FioJob Commit { get; } = new("8k-flush", "write", 8192, 1) { IsFlushed = true };

    public static FioJob Random1 { get; } = new("4k-qd1", "randwrite", 4096, 1);

    public static FioJob Random32 { get; } = new("4k-qd32", "randwrite", 4096, 32);

    public static FioJob Sparse32 { get; } = Random32 with { Name = "4k-qd32-200g" };

    public static FioJob Pgbench1 { get; } = new("pgbench-1", Postgres.Workload, 8192, 1);

    public static FioJob Pgbench8 { get; } = new("pgbench-8", Postgres.Workload, 8192, 8);

    /// <summary>Sequential jobs come first, because random writes fragment the files.</summary>
    public static IReadOnlyList<GoalJob> All { get; } =
    [
        new(Nbd, Sequential, GoalArea.FirstEmpty, Ours, Qemu, Floor, Nbdkit),
        new(Nbd, Commit, GoalArea.SecondEmpty, Ours, Qemu, Floor, Nbdkit),
        new(Nbd, Random1, GoalArea.Whole, Large, Ours, Qemu, Floor, Nbdkit),
        new(Nbd, Random32, GoalArea.Whole, Large, Ours, Qemu, Floor, Nbdkit),
        new(Nbd, Random1 with { Name = "4k-flush", IsFlushed = true }, GoalArea.Whole, Ours, Qemu, Floor, Nbdkit),
        new(Nbd, Sparse32, GoalArea.Whole, Ours, Qemu),
        new(Claim, Sequential, GoalArea.FirstEmpty, Ours, Local, Floor),
        new(Claim, Sequential with { Name = "1m-buffered", Depth = 1, IsBuffered = true }, GoalArea.SecondEmpty, Ours, Local),
        new(Claim, Commit, GoalArea.Written, Ours, Local, Floor),
        new(Claim, Random1, GoalArea.Written, Ours, Local, Floor),
        new(Claim, Random32, GoalArea.Written, Ours, Local, Floor),
        new(Claim, Sequential with { Name = "1m-read", ReadWrite = "read" }, GoalArea.Written, Ours, Local),
        new(Claim, Pgbench1, GoalArea.Database, Ours, Local),
        new(Claim, Pgbench8, GoalArea.Database, Ours, Local),
    ];

    public string Name => Load.Name;

    public long VolumeBytes(string stack) => stack == Large ? LargeBytes : Load == Sparse32 ? SparseBytes : GoalPlan.VolumeBytes;

    /// <summary>The warm-up of a job in empty space writes elsewhere, so that the space stays empty.</summary>
    public FioExtent Extent(string stack, int? seconds, bool isWarmUp = false)
    {
        (long offsetGib, long spanBytes) = Area switch
        {
            GoalArea.FirstEmpty => isWarmUp ? (1, 1L << 30) : (2, 4L << 30),
            GoalArea.SecondEmpty => isWarmUp ? (6, 1L << 30) : (7, 4L << 30),
            GoalArea.Written => (0, 512L << 20),
            _ => (0, VolumeBytes(stack)),
        };
        return new(seconds, spanBytes) { OffsetBytes = offsetGib << 30, HasFinalFlush = true, HasNewOffsets = true };
    }
}

internal enum GoalArea
{
    Whole,
    FirstEmpty,
    SecondEmpty,
    Written,
    Database,
}
