using Colo.Blocks;
using Colo.Replication.Tests.Kit;
using Microsoft.Extensions.Time.Testing;

namespace Colo.Replication.Tests;

public sealed class FullPrimaryTests
{
    [Theory]
    [InlineData(4, true)]
    [InlineData(11, false)]
    public async Task A_primary_asks_for_a_switchover_while_its_pool_keeps_running_full(int secondsBetween, bool asks)
    {
        FakeTimeProvider time = new();
        await using LineagePair pair = await LineagePair.RunningAsync(p => p.Time = time);

        for (int round = 0; round < 4; round++)
        {
            time.Advance(TimeSpan.FromSeconds(secondsBetween));
            pair.A.Disk.Fault = (op, _) => op == "write" ? BlockStatus.NoSpace : BlockStatus.Ok;
            await pair.A.Primary.WriteAsync(0, 64 << 10, 0x41, BlockStatus.NoSpace);
            pair.A.Disk.Fault = null;
            await pair.A.Primary.WriteAsync(0, 64 << 10, 0x41);
        }

        pair.A.Primary.CannotRepair.ShouldBe(asks);
        time.Advance(TimeSpan.FromSeconds(10));
        pair.A.Primary.CannotRepair.ShouldBeFalse();
    }
}
