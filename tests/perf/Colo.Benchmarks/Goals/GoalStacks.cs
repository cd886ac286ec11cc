using Colo.Benchmarks.Experiments;
using Colo.Benchmarks.Load;
using Colo.Benchmarks.Stacks;

namespace Colo.Benchmarks.Goals;

/// <summary>Starts each stack when its first job needs it, and owns it and its files.</summary>
internal sealed class GoalStacks(Medium disk) : IAsyncDisposable
{
    private readonly Workspace workspace = new(disk);
    private readonly Dictionary<(string Group, string Name, long Bytes), IStack> stacks = [];
    private readonly HashSet<IStack> filled = [];

    /// <summary>Returns the stack with the data that the job expects.</summary>
    public async Task<IStack> PrepareAsync(GoalJob job, string name)
    {
        long bytes = job.VolumeBytes(name);
        if (!stacks.TryGetValue((job.Group, name, bytes), out IStack? stack))
        {
            StackPlace place = workspace.PlaceFor($"{job.Group}-{stacks.Count}", bytes);
            stacks[(job.Group, name, bytes)] = stack = name switch
            {
                GoalJob.Qemu => await QemuReplicatedStack.LaunchAsync(place),
                GoalJob.Nbdkit => await NbdkitStack.LaunchAsync(place),
                GoalJob.Floor when job.Group == GoalJob.Claim => await ClaimFloorStack.LaunchAsync(place),
                GoalJob.Floor => await FloorStack.LaunchAsync(place),
                GoalJob.Local => DirectoryStack.OnLocalDisk(place),
                _ when job.Group == GoalJob.Claim => await DirectoryStack.OnClaimAsync(place),
                _ => await ColoTlsStack.LaunchAsync(place, name),
            };
        }

        if (job.Area == GoalArea.Written && filled.Add(stack))
        {
            await Fio.RunAsync(stack, FioJob.Fill, job.Extent(name, seconds: null));
        }

        return job.Area == GoalArea.Database ? await ((DirectoryStack)stack).WithDatabaseAsync() : stack;
    }

    public async ValueTask DisposeAsync()
    {
        using (workspace)
        {
            await Task.WhenAll(stacks.Values.Select(stack => stack.DisposeAsync().AsTask()));
        }
    }
}
