namespace Colo.Benchmarks.Stacks;

/// <summary>A stack's disk directory, its in-memory buffer directory and the disk's size.</summary>
internal sealed record StackPlace(string Directory, string BufferDirectory, long LengthBytes)
{
    public string File(string name) => Path.Combine(Directory, name);
}

internal sealed record StackRecipe<TStack>(string Name, Func<StackPlace, Task<TStack>> LaunchAsync)
    where TStack : IStack;

internal static class StackRecipes
{
    /// <summary>The numerator of all ratios.</summary>
    public const string Ours = "colo";

    public const string OursWithoutCheckpoints = "colo-ha";

    public static IReadOnlyList<StackRecipe<IReplicatedStack>> Replicated { get; } =
    [
        new(Ours, async place => await ColoReplicatedStack.LaunchAsync(place)),
        new("qemu", async place => await QemuReplicatedStack.LaunchAsync(place)),
    ];

    /// <summary>Only first writes show what a volume of mode HighAvailability saves by taking no checkpoints.</summary>
    public static IReadOnlyList<StackRecipe<IReplicatedStack>> FirstTouch { get; } =
    [
        .. Replicated,
        new(OursWithoutCheckpoints, async place => await ColoReplicatedStack.LaunchAsync(place, hasCheckpoints: false)),
    ];

    public static IReadOnlyList<StackRecipe<IStack>> Unreplicated { get; } =
    [
        new(Ours, async place => await ColoRawStack.LaunchAsync(place)),
        new("nbdkit", async place => await NbdkitStack.LaunchAsync(place)),
        new("qemu-nbd", async place => await QemuNbdStack.LaunchAsync(place)),
    ];
}
