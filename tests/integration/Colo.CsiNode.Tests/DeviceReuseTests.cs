using Colo.Agent.Csi;
using Colo.Linux.Devices;
using Colo.Testing;
using Grpc.Core;

namespace Colo.CsiNode.Tests;

public sealed class DeviceReuseTests
{
    [Theory, Trait("Run", "rare")]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_raw_device_stays_pinned_until_its_last_descriptor_is_closed(bool crashes)
    {
        await using AgentCluster cluster = new() { DeviceReuseDelay = "1s" };
        await cluster.InitializeAsync();
        Claim claim = await cluster.CreateAsync("block");
        await claim.StartPodAsync();
        LoopDevice device = TestNode.LoopsOf(claim.Name).ShouldHaveSingleItem();
        using (File.OpenHandle(device.Path))
        {
            // A keeper that dies while it checks the device leaves it without a pin.
            await (crashes ? cluster.Node.RunAsync($"/sbin/losetup --detach {device.FindPins().Single().Path}") : Task.CompletedTask);
            await claim.StopPodAsync();
            await (crashes ? cluster.RestartAgentAsync() : Task.CompletedTask);

            await Eventually.TrueAsync(
                () => cluster.Agent.Log.Contains($"still has {device.Path} open", StringComparison.Ordinal) && device.FindPins().Count > 0,
                "the device is pinned after an attempt to detach it");
        }

        await Eventually.TrueAsync(() => TestNode.LoopsOf(claim.Name).Length == 0, "the device is detached");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_lost_pin_is_restored_while_a_process_has_the_device_open_exclusively()
    {
        await using MemoryNode host = new() { AbandonTimeout = TimeSpan.FromSeconds(30), DeviceReuseDelay = TimeSpan.FromSeconds(1) };
        await host.InitializeAsync();
        Claim claim = host.Create("block").Claim;
        await claim.StartPodAsync();
        LoopDevice device = TestNode.LoopsOf(claim.Name).ShouldHaveSingleItem();
        string hold = $"import os; os.open('{device.Path}', os.O_EXCL); print('open', flush=True); input()";
        await using (RunningTool holder = RunningTool.Start("/usr/bin/python3", ["-c", hold]))
        {
            await Eventually.TrueAsync(() => holder.Output.Length > 0, "the device is open");
            device.FindPins().Single().Detach();
            await Eventually.TrueAsync(() => device.FindPins().Count == 0, "the pin is gone");

            await claim.StopPodAsync();

            await Eventually.TrueAsync(() => device.FindPins().Count == 1, "the device is pinned again");
        }

        await Eventually.TrueAsync(() => TestNode.LoopsOf(claim.Name) is [], "the device is detached");
    }

    [Theory]
    [InlineData("kubepods", false)]
    [InlineData("kubepods/burstable/pod0b8e6a52-3c1d-4f7e-9a20-5d4c3b2a1f00", true)]
    public async Task The_agent_notices_whether_pods_have_their_own_cgroups(string cgroup, bool expected)
    {
        await using TestNode node = new();
        node.SetProcessCount(cgroup, 1);
        new FormerPods(new() { KubeletDirectory = "/", CgroupDirectory = node.Cgroups }).SeesAnyPod().ShouldBe(expected);
    }

    [Fact]
    public async Task A_node_with_256_unstaged_devices_stages_no_volume()
    {
        await using MemoryNode host = new();
        await host.InitializeAsync();
        Claim claim = host.Create("ext4").Claim;
        await claim.UnstageAsync(); // Waits until the agent has removed the former agent's devices.
        string prefix = $"{host.Node.Options.RunDirectory}/devices/held";
        await host.Node.RunAsync($"for n in $(seq 256); do touch {prefix}$n; done");

        await claim.StageAsync().ShouldFailAsync(StatusCode.ResourceExhausted);

        File.Delete(prefix + "1");
        await claim.StageAsync();
        await claim.UnstageAsync();
    }

    [Fact]
    public async Task A_revoked_raw_device_keeps_its_number_until_its_pod_has_ended()
    {
        await using MemoryNode host = new() { AbandonTimeout = TimeSpan.FromSeconds(30), DeviceReuseDelay = TimeSpan.FromSeconds(1) };
        await host.InitializeAsync();
        string running = $"{Guid.NewGuid()}", cgroup = $"kubepods.slice/kubepods-pod{running.Replace('-', '_')}.slice";
        host.Node.SetProcessCount(cgroup, 1);
        Claim ofRunning = await RevokeAndUnstageAsync(running), ofEnded = await RevokeAndUnstageAsync($"{Guid.NewGuid()}");

        // The agent detaches the oldest device first.
        await Eventually.TrueAsync(() => TestNode.LoopsOf(ofEnded.Name) is [], "the device of an ended pod is detached");
        TestNode.LoopsOf(ofRunning.Name).ShouldHaveSingleItem();

        host.Node.SetProcessCount(cgroup, 0);
        await Eventually.TrueAsync(() => TestNode.LoopsOf(ofRunning.Name) is [], "the other device is detached");

        async Task<Claim> RevokeAndUnstageAsync(string pod)
        {
            (Claim claim, MemoryVolume volume) = host.Create("block");
            string target = $"{host.Node.Options.KubeletDirectory}/plugins/{claim.Name}/{pod}";
            await host.Node.Client.NodePublishVolumeAsync(new(claim.PublishRequest()) { TargetPath = target });
            volume.Front!.IsRevoked = true;
            await host.Node.Client.NodeUnpublishVolumeAsync(new() { VolumeId = claim.Name, TargetPath = target });
            await claim.UnstageAsync();
            return claim;
        }
    }

    [Fact, Trait("Run", "rare")]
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
