using Colo.Contracts;

namespace Colo.Control.Tests.Execution;

public sealed class EstimateTests
{
    [Theory]
    [InlineData(1000, 10, 10, 100)]
    [InlineData(1, 10, 10, 1)]
    [InlineData(360_000, 10, 3600, 36_000)]
    [InlineData(100, 10, 1, null)]
    [InlineData(790_800, 10, 79, null)]
    [InlineData(1000, 0, 10, null)]
    [InlineData(0, 10, 10, null)]
    [InlineData(1e18, 1, 1e18, null)]
    [InlineData(double.PositiveInfinity, 10, 10, null)]
    public void A_time_is_estimated_only_as_far_as_the_measurement_reaches(double left, double rate, double observed, int? seconds) =>
        ((int?)Estimate.Remaining(left, rate, observed)?.TotalSeconds).ShouldBe(seconds);

    [Theory]
    [InlineData(ResyncMode.Bitmap, 10, true)]
    [InlineData(ResyncMode.Full, 10, false)]
    [InlineData(ResyncMode.Full, 30, true)]
    public void A_full_resync_has_no_estimate_while_most_of_the_disk_may_be_holes(ResyncMode mode, int percent, bool hasEstimate) =>
        VolumeStatusBuilder.Resync(new() { Mode = mode, TotalBytes = 100 << 20, DoneBytes = percent << 20, BytesPerSecond = 1 << 20 })
            .EstimatedFinish.HasValue.ShouldBe(hasEstimate);
}
