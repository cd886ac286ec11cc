using Colo.Testing;

namespace Colo.CsiNode.Tests;

public sealed class DeviceReuseTests
{
    [Fact]
    public async Task A_container_that_outlives_the_unstage_of_its_raw_volume_reaches_no_volume()
    {
        await using AgentCluster cluster = new() { DeviceReuseDelay = "1h" };
        await cluster.InitializeAsync();
        (Claim former, Claim next) = (await cluster.CreateAsync("block"), await cluster.CreateAsync("block"));
        await former.StartPodAsync();
        await former.PublishAsync("reader", readOnly: true);
        string device = TestNode.LoopsOf(former.Name).ShouldHaveSingleItem().Path;
        await cluster.Node.RunAsync($"echo unflushed >{device}");

        // A pod needs no privilege for this.
        await cluster.Node.RunAsync($"/sbin/losetup --detach {former.Target()} {former.Target("reader")}");

        await former.UnpublishAsync("reader");
        await former.StopPodAsync();
        await next.StartPodAsync();

        await ShouldOnlyGiveErrorsAsync();
        await cluster.RestartAgentAsync();
        await next.StopPodAsync();
        await ShouldOnlyGiveErrorsAsync();
        await former.StartPodAsync();
        (await former.ReadAsync()).ShouldBe("unflushed");
        await former.StopPodAsync();

        async Task ShouldOnlyGiveErrorsAsync()
        {
            // This check comes first, so that the write cannot reach another program's device.
            TestNode.LoopsOf(former.Name).ShouldHaveSingleItem().FindPins().ShouldHaveSingleItem();
            ToolResult late = await cluster.Node.TryRunAsync($"echo late | dd of={device} bs=4k conv=sync oflag=direct");
            late.Error.ShouldContain("Input/output error");
        }
    }
}
