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
    public void A_quick_flush_of_holes_does_not_widen_the_window()
    {
        window.Flushed(0, TimeSpan.Zero);

        window.Bytes.ShouldBe(MiB);
    }

    /// <summary>Returns the windows after the time to adapt.</summary>
    private List<long> FlushAt(double bytesPerSecond)
    {
        List<long> windows = [];
        while (windows.Count < 30)
        {
            window.Flushed(window.Bytes, TimeSpan.FromSeconds(window.Bytes / bytesPerSecond));
            windows.Add(window.Bytes);
        }

        return windows[5..];
    }
}
