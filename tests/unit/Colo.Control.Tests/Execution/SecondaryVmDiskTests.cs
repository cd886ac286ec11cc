using Colo.Contracts;
using Colo.Testing;

namespace Colo.Control.Tests.Execution;

public sealed class SecondaryVmDiskTests
{
    [Fact]
    public async Task The_secondarys_socket_accepts_writes_only_in_mode_Colo_and_within_the_buffers_limit()
    {
        const long LimitBytes = 4 << 20;
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        ReplicatedVolumeSpec spec = volume.Volume.Spec with
        {
            Checkpoint = new() { Interval = Duration.FromSeconds(3600) },
            Buffer = volume.Volume.Spec.Buffer with { SizeLimit = new(LimitBytes) },
        };
        volume.Volume = volume.Volume with { Spec = spec };
        await volume.UntilProtectedAsync();
        AgentUnderTest secondary = volume[volume.Record.Secondary];
        Task<ToolResult> RunAsync(string command) =>
            Tool.RunAsync("qemu-io", "-f", "raw", "-c", command, secondary.VmViewUri(VolumeFixture.Uid));

        (await RunAsync("write 0 4k")).Output.ShouldContain("not permitted");

        volume.Volume = volume.Volume with { Spec = spec with { Mode = VolumeMode.Colo } };
        await volume.UntilProtectedAsync();
        (await RunAsync("write -z 0 16M")).EnsureSuccess();
        (await RunAsync("write 0 2M")).EnsureSuccess();
        (await RunAsync("write 0 2M")).EnsureSuccess();
        (await RunAsync("write 2M 2M")).Output.ShouldContain("No space");
        (await secondary.StatusAsync(VolumeFixture.Uid)).BufferedBytes.ShouldBeLessThanOrEqualTo(LimitBytes);
    }
}
