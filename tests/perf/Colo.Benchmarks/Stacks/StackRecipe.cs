using Colo.Benchmarks.Load;

namespace Colo.Benchmarks.Stacks;

/// <summary>A stack's disk directory, its in-memory buffer directory and the disk's size.</summary>
internal sealed record StackPlace(string Directory, string BufferDirectory, long LengthBytes)
{
    public string File(string name) => Path.Combine(Directory, name);
}

internal sealed record StackRecipe<TStack>(string Name, Func<StackPlace, Task<TStack>> LaunchAsync)
    where TStack : IStack
{
    /// <summary>Writes the whole disk before the measurement.</summary>
    public Func<TStack, long, Task> FillAsync { get; init; } =
        (stack, diskBytes) => Fio.RunAsync(stack, FioJob.Fill, new FioExtent(null, diskBytes));
}

internal static class StackRecipes
{
    /// <summary>The numerator of all ratios.</summary>
    public const string Ours = "colo";

    public static IReadOnlyList<StackRecipe<IReplicatedStack>> Replicated { get; } =
    [
        new(Ours, async place => await ColoReplicatedStack.LaunchAsync(place, Ours, hasCheckpoints: true)),
        new("qemu", async place => await QemuReplicatedStack.LaunchAsync(place)),
    ];

    /// <summary>Only first writes show what a volume of mode HighAvailability saves by taking no checkpoints.</summary>
    public static IReadOnlyList<StackRecipe<IReplicatedStack>> FirstTouch { get; } =
    [
        .. Replicated,
        new("colo-ha", async place => await ColoReplicatedStack.LaunchAsync(place, "colo-ha", hasCheckpoints: false)),
    ];

    /// <summary>Compares disks that large writes and a resync have filled with disks that have seen only small writes.</summary>
    public static IReadOnlyList<StackRecipe<ColoReplicatedStack>> Resynced { get; } =
    [
        new(Ours, place => ColoReplicatedStack.LaunchAsync(place, Ours, hasCheckpoints: false))
        {
            FillAsync = async (stack, diskBytes) =>
            {
                await Fio.RunAsync(stack, FioJob.Fill, new FioExtent(null, diskBytes));
                await stack.ResyncAsync();
            },
        },
        new("colo-fresh", place => ColoReplicatedStack.LaunchAsync(place, "colo-fresh", hasCheckpoints: false))
        {
            FillAsync = (stack, diskBytes) => Fio.RunAsync(stack, FioJob.FirstTouch, new FioExtent(null, diskBytes)),
        },
    ];

    public static IReadOnlyList<StackRecipe<IStack>> Unreplicated { get; } =
    [
        new(Ours, async place => await ColoRawStack.LaunchAsync(place)),
        new("nbdkit", async place => await NbdkitStack.LaunchAsync(place)),
        new("qemu-nbd", async place => await QemuNbdStack.LaunchAsync(place)),
    ];
}
