using Colo.Benchmarks.Load;
using Colo.Benchmarks.Report;

namespace Colo.Benchmarks.Goals;

/// <summary>A ratio that our stack should reach against a peer.</summary>
internal sealed record Goal(string Title, string Group, FioJob Job, string Peer, double Target)
{
    public static IReadOnlyList<Goal> All { get; } =
    [
        new("NBD, 4 KiB random, depth 1", GoalJob.Nbd, GoalJob.Random1, GoalJob.Qemu, 1.6),
        new("NBD, 8 KiB, each flushed", GoalJob.Nbd, GoalJob.Commit, GoalJob.Qemu, 1.3),
        new("NBD, 4 KiB random, depth 32", GoalJob.Nbd, GoalJob.Random32, GoalJob.Qemu, 2.0),
        new("NBD, the same over 200 GiB", GoalJob.Nbd, GoalJob.Sparse32, GoalJob.Qemu, 2.0),
        new("NBD, 4 KiB random, depth 32, p99", GoalJob.Nbd, GoalJob.Random32, GoalJob.Qemu, 1.5) { IsLatency = true },
        new("NBD, 1 TiB against 32 GiB, depth 1", GoalJob.Nbd, GoalJob.Random1, GoalJob.Ours, 0.8) { Stack = GoalJob.Large },
        new("NBD, 1 TiB against 32 GiB, depth 32", GoalJob.Nbd, GoalJob.Random32, GoalJob.Ours, 0.8) { Stack = GoalJob.Large },
        new("NBD, 1 MiB sequential", GoalJob.Nbd, GoalJob.Sequential, GoalJob.Qemu, 2.0),
        new("NBD, 1 MiB sequential, p99", GoalJob.Nbd, GoalJob.Sequential, GoalJob.Qemu, 1.5) { IsLatency = true },
        new("claim, 1 MiB sequential", GoalJob.Claim, GoalJob.Sequential, GoalJob.Local, 0.35),
        new("claim, 8 KiB with fdatasync", GoalJob.Claim, GoalJob.Commit, GoalJob.Floor, 0.95),
        new("claim, 4 KiB random, depth 1", GoalJob.Claim, GoalJob.Random1, GoalJob.Floor, 0.95),
        new("claim, 4 KiB random, depth 32", GoalJob.Claim, GoalJob.Random32, GoalJob.Floor, 0.95),
        new("claim, pgbench, 1 client", GoalJob.Claim, GoalJob.Pgbench1, GoalJob.Local, 0.8),
        new("claim, pgbench, 8 clients", GoalJob.Claim, GoalJob.Pgbench8, GoalJob.Local, 0.8),
    ];

    public string Stack { get; init; } = GoalJob.Ours;

    /// <summary>The goal compares p99 instead of the rate, so its target is a maximum.</summary>
    public bool IsLatency { get; init; }

    public double Figure(SteadyResult result) => IsLatency ? result.Median.P99Microseconds / 1000 : result.Rate;

    /// <summary>The ratio within each round, whose runs follow each other.</summary>
    public double[] RatiosOf(SteadyResult result, SteadyResult peer) =>
        [.. result.Rounds.Zip(peer.Rounds, (own, other) => Figure(result with { Median = own }) / Figure(peer with { Median = other }))];

    public bool IsMet(double ratio) => IsLatency ? ratio <= Target : ratio >= Target;
}
