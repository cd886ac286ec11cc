using Colo.Blocks;
using Colo.Testing;

namespace Colo.Qcow2.Tests;

public class ConcurrencyTests
{
    private const int Workers = 4;
    private const int DiskBytes = 600_000;

    /// <summary>Each worker owns every fourth sector, so all of them share grains, clusters and tables but no byte.</summary>
    [Fact]
    public async Task Concurrent_writes_to_adjacent_sectors_lose_no_data()
    {
        using TempDirectory directory = new(onTmpfs: true);
        byte[] expected = new byte[DiskBytes];
        await using (Qcow2Image image = Qcow2Image.Create(ImageFile.Create(directory.File("shared")), DiskBytes))
        {
            await Task.WhenAll(Enumerable.Range(0, Workers).Select(worker => Task.Run(() => WorkAsync(image, worker, expected))));
            (await RandomHistoryTests.ReadAllAsync(image)).ShouldBe(expected);
        }

        new Qcow2References(await File.ReadAllBytesAsync(directory.File("shared"))).Corruptions.ShouldBeEmpty();
    }

    private static async Task WorkAsync(Qcow2Image image, int worker, byte[] expected)
    {
        Random random = new(worker);
        for (int i = 0; i < 2000; i++)
        {
            int sector = (random.Next(DiskBytes / 512 / Workers) * Workers) + worker;
            byte[] data = new byte[512];
            BlockStatus status;
            if (random.Next(4) == 0)
            {
                status = await image.WriteZeroesAsync(new(sector * 512L, 512));
            }
            else
            {
                random.NextBytes(data);
                status = await image.WriteAsync(sector * 512L, data);
            }

            status.ShouldBe(BlockStatus.Ok);
            data.CopyTo(expected, sector * 512);
        }
    }
}
