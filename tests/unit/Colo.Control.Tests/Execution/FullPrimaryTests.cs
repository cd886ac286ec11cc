using Colo.Testing;

namespace Colo.Control.Tests.Execution;

public sealed class FullPrimaryTests
{
    [Fact]
    public async Task A_primary_whose_pool_stays_full_hands_over_without_a_loss()
    {
        Assert.SkipUnless(Environment.IsPrivilegedProcess, "only root mounts");
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        volume.Volume = volume.Volume with { Spec = volume.Volume.Spec with { Placement = new() { PrimaryNode = "node-a" } } };
        string pool = volume["node-a"].PoolDirectory;
        (await Tool.RunAsync("mount", "-t", "tmpfs", "-o", "size=24M,mode=700", "colo-test", pool)).EnsureSuccess();
        try
        {
            await volume.UntilProtectedAsync();
            await Guest.WriteAsync(volume.GuestUri(), 0x42);
            (await Tool.RunAsync("dd", "if=/dev/zero", $"of={pool}/others", "bs=4k")).Error.ShouldContain("No space left");
            (await Tool.RunAsync("qemu-io", "-f", "raw", "-c", "write 8M 1M", volume.GuestUri())).Output.ShouldContain("No space left");

            await volume.UntilAsync(r => r.Status is { CurrentPrimary: "node-b", Endpoint.Uri: not null }, "the other node serves");

            await Guest.ExpectAsync(volume.GuestUri(), 0x42);
            await Guest.WriteAsync(volume.GuestUri(), 0x43, lengthMebibytes: 12);
        }
        finally
        {
            await Tool.RunAsync("umount", "--lazy", pool);
        }
    }
}
