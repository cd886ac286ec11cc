using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication.Tests.Layers;

internal static class LayerSteps
{
    public const int Grain = LayerLayout.GrainBytes;

    private static readonly TimeSpan FailurePollPause = TimeSpan.FromMilliseconds(50);

    public static string Id(int number) => SnapshotIdentity.IdOf(number);

    public static byte[] RandomBytes(this Random random, int length)
    {
        byte[] bytes = new byte[length];
        random.NextBytes(bytes);
        return bytes;
    }

    public static async Task<SnapshotIdentity> CutAsync(this LayeredDisk disk, int number)
    {
        await disk.PrepareAsync(new() { Id = Id(number), Owner = "owner", TimeUnixMilliseconds = number });
        disk.TrySwitch(Id(number)).ShouldBeTrue();
        return await disk.CompleteAsync(Id(number));
    }

    /// <summary>Null if a read fails.</summary>
    public static async Task<byte[]?> ReadAllAsync(this IBlockDevice device)
    {
        byte[] bytes = new byte[device.LengthBytes];
        return await device.ReadAsync(0, bytes) == BlockStatus.Ok ? bytes : null;
    }

    public static async Task<byte[]?> ReadSnapshotAsync(this LayeredDisk disk, string id) =>
        await (await disk.OpenSnapshotAsync(id)).ReadAllAsync();

    public static async Task ShouldHoldAsync(this LayeredDisk disk, string id, byte[] content, string? when = null) =>
        (await disk.ReadSnapshotAsync(id)).AsSpan().SequenceEqual(content).ShouldBeTrue($"the snapshot {id} is wrong. {when}");

    /// <summary>Waits for opens and merges. Fails with a layer's failure, because the disk would retry without end.</summary>
    public static async Task ShouldBeMaintainedAsync(this LayeredDisk disk, string? when = null)
    {
        Task maintained = disk.Maintained;
        while (await Task.WhenAny(maintained, Task.Delay(FailurePollPause)) != maintained)
        {
            if (disk.List().FirstOrDefault(report => report.Failure != "") is { } failed)
            {
                Assert.Fail($"the layer {failed.Snapshot.Id} ({failed.Stage}) reports: {failed.Failure}. {when}");
            }
        }

        await maintained;
    }

    public static Task FetchAsync(this LayeredDisk disk, SnapshotIdentity snapshot, string? commonId, LayeredDisk source)
    {
        disk.StartFetch(snapshot, commonId, OpenAsync, ["source"]);
        return disk.Fetched;

        async Task<IBlockDevice> OpenAsync(string? since, CancellationToken token) =>
            since is null ? await source.OpenSnapshotAsync(snapshot.Id) : new BitmapDevice(await source.ChangesAsync(snapshot.Id, since));
    }

    public static async Task PutAsync(this LayeredDisk disk, long offset, byte[] data) =>
        (await disk.WriteAsync(offset, data)).ShouldBe(BlockStatus.Ok);
}
