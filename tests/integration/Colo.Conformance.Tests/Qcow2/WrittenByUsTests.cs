using Colo.Blocks;
using Colo.Qcow2;
using Colo.Testing;

namespace Colo.Conformance.Tests.Qcow2;

public sealed class WrittenByUsTests : IDisposable
{
    private const int DiskBytes = 3_000_000 / 512 * 512;
    private readonly TempDirectory directory = new(onTmpfs: true);

    public void Dispose() => directory.Dispose();

    [Theory]
    [InlineData(14)]
    [InlineData(17)]
    [InlineData(21)]
    public async Task Qemu_and_we_write_a_buffer_in_turns(int clusterBits)
    {
        string path = directory.File("turns.qcow2");
        byte[] expected = new byte[DiskBytes];
        await using (Qcow2Image image = Qcow2Image.Create(ImageFile.Create(path), DiskBytes, clusterBits: clusterBits))
        {
            await QemuImg.ScribbleAsync(image, seed: 1, expected);
        }

        (await QemuImg.CheckAsync(path)).ShouldContain("No errors");
        QemuImg.ShouldEqual(await QemuImg.ReadAsync(path), expected);

        await QemuImg.IoAsync(
            path, "write -P 0x5a 100k 300k", "write -z 512k 64k", "write -z -u 1M 512k", "discard 2M 256k", "write -P 0x77 1200k 4k");
        expected = await QemuImg.ReadAsync(path);
        expected[100 << 10].ShouldBe((byte)0x5a);

        await using (Qcow2Image image = Qcow2Image.Open(ImageFile.Open(path)))
        {
            QemuImg.ShouldEqual(await QemuImg.ReadAllAsync(image), expected);
            await QemuImg.ScribbleAsync(image, seed: 2, expected);
        }

        (await QemuImg.CheckAsync(path)).ShouldContain("No errors");
        QemuImg.ShouldEqual(await QemuImg.ReadAsync(path), expected);
    }

    /// <summary>The active disk over the hidden disk over a raw disk, as a secondary keeps them.</summary>
    [Fact]
    public async Task Qemu_img_reads_maps_and_commits_active_over_hidden_over_disk()
    {
        string hidden = directory.File("hidden.qcow2");
        string active = directory.File("active.qcow2");
        byte[] expected = new byte[DiskBytes];
        new Random(3).NextBytes(expected);
        await File.WriteAllBytesAsync(directory.File("disk.raw"), expected);
        await using (Qcow2Image image = Qcow2Image.Create(ImageFile.Create(hidden), DiskBytes, new("disk.raw", "raw")))
        {
            await QemuImg.ScribbleAsync(image, seed: 4, expected);
        }

        List<BlockExtent> extents = [];
        await using (Qcow2Image image = Qcow2Image.Create(ImageFile.Create(active), DiskBytes, new("hidden.qcow2", "qcow2")))
        {
            await QemuImg.ScribbleAsync(image, seed: 5, expected);
            (await image.GetExtentsAsync(new(0, DiskBytes), extents)).ShouldBe(BlockStatus.Ok);
        }

        QemuImg.ShouldEqual(await QemuImg.ReadAsync(active), expected);
        QemuMap map = QemuMap.Parse(await QemuImg.RunAsync("map", "--output=json", active));
        extents.ForEach(map.ShouldAgree);

        await QemuImg.RunAsync("commit", "-f", "qcow2", active);
        QemuImg.ShouldEqual(await QemuImg.ReadAsync(hidden), expected);
        await using (Qcow2Image image = Qcow2Image.Open(ImageFile.Open(active)))
        {
            image.BackingFile.ShouldBe("hidden.qcow2");
            (await QemuImg.ReadAllAsync(image)).ShouldAllBe(b => b == 0);
            await QemuImg.ScribbleAsync(image, seed: 6, expected);
            (await image.MakeEmptyAsync()).ShouldBe(BlockStatus.Ok);
        }

        (await QemuImg.CheckAsync(active)).ShouldContain("No errors");
        QemuImg.ShouldEqual(await QemuImg.ReadAsync(active), await QemuImg.ReadAsync(hidden));
    }
}
