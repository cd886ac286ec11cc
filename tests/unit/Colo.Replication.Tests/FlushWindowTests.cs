namespace Colo.Replication.Tests;

public sealed class FlushWindowTests
{
    private const long MiB = 1 << 20;

    private readonly FlushWindow window = new(MiB, 32 * MiB, TimeSpan.FromSeconds(1));

    [Fact]
    public void The_window_follows_the_speed_of_the_disk_within_its_bounds()
    {
        FlushAt(1000 * MiB).ShouldAllBe(bytes => bytes == 32 * MiB);
        FlushAt(10 * MiB).ShouldAllBe(bytes => bytes >= 5 * MiB && bytes <= 11 * MiB);
        FlushAt(MiB / 2).ShouldAllBe(bytes => bytes == MiB);
    }

    [Fact]
    public void One_slow_flush_shrinks_the_window_to_the_new_speed()
    {
        FlushAt(1000 * MiB);

        window.Flushed(new(32 * MiB, Writes: 1), TimeSpan.FromSeconds(16));

        window.Bytes.ShouldBe(2 * MiB);
    }

    [Fact]
    public void A_quick_flush_of_holes_does_not_widen_the_window()
    {
        window.Flushed(default, TimeSpan.Zero);

        window.Bytes.ShouldBe(MiB);
    }

    [Fact]
    public void Quick_large_writes_do_not_allow_more_small_ones()
    {
        FlushAt(1000 * MiB);

        window.IsFilledBy(new(16 * 4096, Writes: 16)).ShouldBeTrue();
    }

    /// <summary>Returns the windows after the time to adapt.</summary>
    private List<long> FlushAt(double bytesPerSecond)
    {
        List<long> windows = [];
        while (windows.Count < 30)
        {
            window.Flushed(new(window.Bytes, Writes: 1), TimeSpan.FromSeconds(window.Bytes / bytesPerSecond));
            windows.Add(window.Bytes);
        }

        return windows[5..];
    }
}
