using Colo.Benchmarks.Experiments;
using Colo.Testing;

namespace Colo.Benchmarks.Goals;

/// <summary>The settings of the experiments on large volumes. An empty filter selects everything.</summary>
internal sealed record GoalPlan(Medium Disk, int Seconds, int Rounds, IReadOnlyList<string> Stacks, IReadOnlyList<string> Jobs)
{
    public const long VolumeBytes = 32L << 30;

    /// <summary>The operator places a copy only if its full size fits. Seven copies of the sequential job need as much.</summary>
    private const long NeededBytes = 40L << 30;

    public required string ProgramsCheckout { get; init; }

    public bool Holds { get; init; }

    public string Name => $"{Rounds} x {Seconds} s";

    public bool HasJob(string job) => Jobs.Count == 0 || Jobs.Contains(job, StringComparer.Ordinal);

    public bool HasStack(string stack) => Stacks.Count == 0 || Stacks.Contains(stack, StringComparer.Ordinal);

    /// <exception cref="NotSupportedException">The directory is in memory, or too full.</exception>
    public async Task CheckDiskAsync()
    {
        Directory.CreateDirectory(Disk.Root);
        string type = (await Tool.RunAsync("stat", "--file-system", "--format=%T", Disk.Root)).EnsureSuccess().Trim();
        long freeBytes = new DriveInfo(Disk.Root).AvailableFreeSpace;
        if (type is "tmpfs" or "ramfs")
        {
            throw new NotSupportedException($"{Disk.Root} is on {type}. Name a directory on a disk with --directory.");
        }

        if (freeBytes < NeededBytes)
        {
            throw new NotSupportedException(
                $"{Disk.Root} has {freeBytes >> 30} GiB free, but needs {NeededBytes >> 30} GiB. Name another one with --directory.");
        }
    }
}
