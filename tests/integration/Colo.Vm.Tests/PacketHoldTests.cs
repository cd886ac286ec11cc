using Colo.VmKeeper;

namespace Colo.Vm.Tests;

public sealed class PacketHoldTests
{
    [Theory]
    [InlineData(1, 12, 1)]
    [InlineData(3, 12, 6)]
    [InlineData(16, 12, 12)]
    [InlineData(500, 900, 50)]
    public void The_wait_grows_with_the_packets_of_a_checkpoint_up_to_its_pause(int packets, int pauseMs, int waitMs)
    {
        PacketHold hold = new();
        hold.Adapt(packets: 1000, checkpoints: 1, TimeSpan.Zero).ShouldBeFalse("these packets were sent before the lockstep");

        hold.Adapt(1000 + (10 * packets), checkpoints: 11, TimeSpan.FromMilliseconds(pauseMs)).ShouldBeTrue();

        hold.Milliseconds.ShouldBe(waitMs);
    }
}
