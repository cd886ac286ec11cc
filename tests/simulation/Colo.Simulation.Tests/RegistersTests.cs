using Colo.Simulation.Checks;

namespace Colo.Simulation.Tests;

public sealed class RegistersTests
{
    private readonly Registers registers = new(1);

    [Fact]
    public void A_slow_read_may_return_what_was_overwritten_and_flushed_meanwhile()
    {
        WriteAndFlush(1);
        WriteAndFlush(2);
        long asked = registers.Tick();
        WriteAndFlush(3);
        WriteAndFlush(4);

        Assert.Equal("sector 0 holds write 1; expected one of write 2, write 3, write 4", registers.Check(0, 1, asked));
        Assert.All([2, 3, 4], value => Assert.Null(registers.Check(0, value, asked)));
        Assert.NotNull(registers.Check(0, 3, registers.Tick()));
    }

    [Fact]
    public void A_power_loss_does_not_bring_back_what_only_a_slow_read_may_return()
    {
        WriteAndFlush(1);
        long asked = registers.Tick();
        WriteAndFlush(2);
        registers.LosePower();

        Assert.NotNull(registers.Check(0, 1, asked, settles: true));
        Assert.NotNull(registers.Check(0, 1, registers.Tick()));
    }

    private void WriteAndFlush(int value)
    {
        registers.EndWrite(registers.BeginWrite(0, 1, value, term: 1, visible: true), acknowledged: true);
        registers.EndFlush(registers.Tick());
    }
}
