using Colo.Blocks;
using Colo.Contracts;
using Colo.Testing;
using Grpc.Core;

namespace Colo.CsiNode.Tests;

/// <summary>The pods that an agent reports, with real devices and filesystems.</summary>
public sealed class DeadMountReportTests : IAsyncLifetime
{
    private readonly MemoryNode host = new() { WatchInterval = TimeSpan.FromMilliseconds(20) };
    private readonly string pod = $"{Guid.NewGuid()}";

    public ValueTask InitializeAsync() => host.InitializeAsync();

    public ValueTask DisposeAsync() => host.DisposeAsync();

    [Theory]
    [InlineData("ext4")]
    [InlineData("xfs")]
    public async Task A_filesystem_that_has_stopped_on_a_full_pool_is_reported_until_its_pod_is_replaced(string kind)
    {
        (Claim claim, MemoryVolume volume) = await StartAsync(kind);
        volume.Disk.Fault = (request, _) => request == "write" ? BlockStatus.NoSpace : BlockStatus.Ok;
        (await host.Node.TryRunAsync($"mkdir {claim.Target(pod)}/lost && sync {claim.Target(pod)}/lost")).ExitCode.ShouldNotBe(0);
        volume.Disk.Fault = null;
        await ReplaceAsync(claim, MountFault.FilesystemStopped);
    }

    [Theory, Trait("Run", "rare")]
    [InlineData("ext4")]
    [InlineData("xfs")]
    public async Task A_filesystem_that_has_stopped_without_a_failed_write_is_reported(string kind)
    {
        (Claim claim, _) = await StartAsync(kind);
        await host.Node.RunAsync(kind == "xfs" ? $"xfs_io -x -c shutdown {claim.Target(pod)}" : claim.RecordErrorCommand);
        await ReplaceAsync(claim, MountFault.FilesystemStopped);
    }

    [Fact]
    public async Task A_raw_device_is_reported_if_it_is_revoked_but_not_after_a_full_pool()
    {
        (Claim survivor, MemoryVolume full) = await StartAsync("block");
        full.Disk.Fault = (request, _) => request == "write" ? BlockStatus.NoSpace : BlockStatus.Ok;
        (await survivor.TryWriteAsync("lost", pod)).ExitCode.ShouldNotBe(0);
        full.Disk.Fault = null;

        (Claim claim, MemoryVolume volume) = await StartAsync("block");
        volume.Front!.IsRevoked = true;
        await ReplaceAsync(claim, MountFault.AccessRevoked);
        await survivor.WriteAsync("works", pod);
        await survivor.UnstageAsync();
    }

    [Theory]
    [InlineData("fsfreeze --freeze .")]
    [InlineData("mount -o remount,ro $PWD")]
    [InlineData("! echo fails | dd of=data bs=4k conv=sync,notrunc oflag=direct")]
    public async Task A_filesystem_that_still_works_is_not_reported(string command)
    {
        (Claim claim, MemoryVolume volume) = await StartAsync("ext4");
        long data = volume.Disk.Content.IndexOf("kept\n"u8);
        volume.Disk.Fault = (request, at) => request == "write" && at == data ? BlockStatus.NoSpace : BlockStatus.Ok;
        await host.Node.RunAsync($"cd {claim.Target(pod)} && {command}");

        // Each check begins with stat. There is no further check after one that finds a stopped filesystem.
        string checks = host.Node.File("checks");
        host.Node.Replace("stat", $"""echo >>{checks}; exec $real "$@" """);
        await Eventually.TrueAsync(() => new FileInfo(checks) is { Exists: true, Length: >= 2 }, "a whole check has passed");
        host.Reports.DeadMounts().ShouldBeEmpty();
        await claim.UnstageAsync();
    }

    private async Task<(Claim Claim, MemoryVolume Volume)> StartAsync(string kind)
    {
        (Claim claim, MemoryVolume volume) = host.Create(kind);
        await claim.PublishAsync(pod);
        await claim.WriteAsync("kept", pod);
        return (claim, volume);
    }

    /// <summary>The successor starts before the former pod is gone, so the kubelet never unstages the volume.</summary>
    private async Task ReplaceAsync(Claim claim, MountFault fault)
    {
        string next = $"{Guid.NewGuid()}";
        await Eventually.TrueAsync(() => host.Reports.DeadMounts().Any(), "the mount is reported");
        await claim.PublishAsync(next).ShouldFailAsync(StatusCode.FailedPrecondition);
        host.Reports.DeadMounts().ShouldBe([new() { VolumeUid = "uid-" + claim.Name, PodUid = pod, Fault = fault }]);

        await claim.UnpublishAsync(pod);
        await claim.PublishAsync(next);
        (await claim.ReadAsync(next)).ShouldBe("kept");
        await claim.WriteAsync("works", next);
        host.Reports.DeadMounts().ShouldBeEmpty();
        await claim.UnstageAsync();
    }
}
