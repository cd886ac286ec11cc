using Colo.Testing;

namespace Colo.Qcow2.Tests;

/// <summary>SIGKILL leaves the changes of the file up to any point, the last of them torn.</summary>
[Trait("Run", "rare")]
public class KillPointTests
{
    private const int DiskBytes = 300_000;

    [Theory]
    [InlineData(14, 60)]
    [InlineData(17, 25)]
    public async Task A_kill_at_any_write_leaves_a_whole_image_with_every_completed_write(int clusterBits, int operations)
    {
        (MemoryImageFile file, List<Moment> moments) = await RunAsync(clusterBits, operations);
        Random random = new(clusterBits);
        byte[] content = [];
        for (int i = 0; i < file.Changes.Count; i++)
        {
            FileChange change = file.Changes[i];
            if (i >= moments[0].ChangesBefore)
            {
                await ShouldBeWholeAsync([.. content], moments, i, $"before change {i}");
                await ShouldBeWholeAsync(change.ApplyTo([.. content], torn: random), moments, i, $"torn change {i}");
            }

            content = change.ApplyTo(content);
        }

        content.ShouldBe(file.Snapshot());
    }

    [Theory]
    [InlineData(14)]
    [InlineData(17)]
    public async Task Qemu_img_check_finds_only_leaks_after_a_kill(int clusterBits)
    {
        const int Samples = 25;
        (MemoryImageFile file, List<Moment> moments) = await RunAsync(clusterBits, operations: 40);
        using TempDirectory directory = new(onTmpfs: true);
        Random random = new(clusterBits);
        HashSet<int> chosen = [.. Enumerable.Range(0, Samples).Select(_ => random.Next(moments[0].ChangesBefore, file.Changes.Count))];
        byte[] content = [];
        for (int i = 0; i < file.Changes.Count; i++)
        {
            if (chosen.Contains(i))
            {
                await File.WriteAllBytesAsync(directory.File("killed"), file.Changes[i].ApplyTo([.. content], random));
                ToolResult check = await Tool.RunAsync("qemu-img", "check", "-f", "qcow2", directory.File("killed"));
                check.ExitCode.ShouldBeOneOf([0, 3], $"change {i}: {check.Output}{check.Error}");
            }

            content = file.Changes[i].ApplyTo(content);
        }

        await File.WriteAllBytesAsync(directory.File("closed"), content);
        (await Tool.RunAsync("qemu-img", "check", "-f", "qcow2", directory.File("closed"))).EnsureSuccess();
    }

    [Fact]
    public async Task A_kill_leaks_at_most_the_reserved_clusters()
    {
        MemoryImageFile file = new();
        Qcow2Image image = Qcow2Image.Create(file, 64 << 20);
        await image.WriteAsync(0, new byte[4096]);

        Qcow2References killed = new(file.Snapshot());

        killed.Corruptions.ShouldBeEmpty();
        killed.Leaks.ShouldBeInRange(1, 32);
    }

    private static async Task<(MemoryImageFile File, List<Moment> Moments)> RunAsync(int clusterBits, int operations)
    {
        Random random = new(clusterBits);
        MemoryImageFile file = new();
        await using Qcow2Image image = Qcow2Image.Create(file, DiskBytes, clusterBits: clusterBits);
        List<Moment> moments = [];
        byte[] expected = new byte[DiskBytes];
        for (int i = 0; i < operations; i++)
        {
            OperationKind kind =
                random.Next(24) switch { 0 => OperationKind.MakeEmpty, < 6 => OperationKind.Zero, _ => OperationKind.Write };
            Operation operation = new(kind, random.NextDouble(), random.NextDouble() * 0.7, (byte)random.Next(256));
            byte[] before = [.. expected];
            int changes = file.Changes.Count;
            await operation.RunAsync(image, expected);
            moments.Add(new(operation, changes, file.Changes.Count, before, [.. expected]));
        }

        return (file, moments);
    }

    /// <param name="change">The change that is missing or torn. All earlier ones are complete.</param>
    private static async Task ShouldBeWholeAsync(byte[] content, List<Moment> moments, int change, string where)
    {
        await using Qcow2Image image = Qcow2Image.Open(new MemoryImageFile(content) { Records = false });
        new Qcow2References(content).Corruptions.ShouldBeEmpty(where);
        byte[] disk = await RandomHistoryTests.ReadAllAsync(image);
        Moment running =
            moments.Find(m => m.ChangesBefore <= change && change < m.ChangesAfter) ?? moments[^1] with { Before = moments[^1].After };
        Blocks.BlockRange range = running.Operation.RangeIn(DiskBytes);
        for (int i = 0; i < disk.Length; i++)
        {
            bool mayBeNew = i >= range.Offset && i < range.End && (disk[i] == running.After[i] || disk[i] == 0);
            if (disk[i] != running.Before[i] && !mayBeNew)
            {
                Assert.Fail($"{where}: byte {i} is {disk[i]} during {running.Operation}");
            }
        }
    }

    /// <summary>One operation: the changes of the file that it made, and the content of the disk before and after it.</summary>
    private sealed record Moment(Operation Operation, int ChangesBefore, int ChangesAfter, byte[] Before, byte[] After);
}
