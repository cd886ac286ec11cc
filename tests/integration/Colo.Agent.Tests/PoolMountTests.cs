using Colo.Contracts;
using Colo.Testing;
using Grpc.Core;

namespace Colo.Agent.Tests;

/// <summary>A real agent while disks come and go. The node is a mount namespace of its own, and each disk is a tmpfs.</summary>
public sealed class PoolMountTests : IAsyncLifetime
{
    private const long DiskBytes = 64 << 20;

    private readonly TempDirectory root = new();
    private RunningTool node = null!;
    private AgentUnderTest agent = null!;

    /// <summary>The agent's second pool, whose parent holds no other files.</summary>
    private string Pool => root.File("mnt/pool");

    public async ValueTask InitializeAsync()
    {
        // The namespace drops its private copies of other tests' mounts, which would keep their devices busy.
        const string Boot = "findmnt -rno TARGET | grep -e \"^$0.\" -e ^/dev/shm/ | xargs -r umount --lazy --no-canonicalize; "
            + "mount --make-rshared / && echo ready && exec sleep infinity";
        node = RunningTool.Start("unshare", ["--mount", "--propagation", "private", "sh", "-c", Boot, Path.GetTempPath()]);
        await Eventually.TrueAsync(() => node.Output.Length > 0, "the namespace exists");
        await OnNodeAsync(
            $"mkdir -p mnt/pool records one two; for disk in one two; do mount -t tmpfs -o size={DiskBytes},mode=700 colo-test $disk; "
            + "mount --make-private $disk; done");
        string[] options =
        [
            "--state-directory", root.File("state"), "--node-mounts-file", $"/proc/{node.Pid}/mountinfo",
            "--probe-interval", "1s", "--probe-timeout", "1s",
        ];
        agent = new("a", root.File("a"), options) { ArbiterDirectory = root.File("records"), OtherPool = Pool };
    }

    [Fact(NeedsRoot = true)]
    public async Task A_late_disk_gets_the_copies_and_a_start_without_it_waits_for_it()
    {
        await StartAsync("slave");
        await OnNodeAsync("mount --bind one mnt/pool");
        await PoolAsync(pool => pool.TotalBytes == DiskBytes);
        await WriteVolumeAsync();
        await agent.TerminateAsync();

        await OnNodeAsync("umount mnt/pool");
        await agent.StartAsync();
        await RejectedAsync("is not mounted");
        Directory.GetDirectories(Pool).ShouldBeEmpty();

        await OnNodeAsync("mount --bind one mnt/pool");
        await ReadVolumeAsync();
    }

    [Fact(NeedsRoot = true)]
    public async Task A_disk_over_open_copies_is_rejected_until_it_is_unmounted()
    {
        await StartAsync("slave");
        await WriteVolumeAsync();

        await OnNodeAsync("mount --bind one mnt/pool");
        await RejectedAsync("mounted over the copies");
        await Guest.WriteAsync(agent.GuestUri("v"), 8, "1M", "4k");
        await agent.TerminateAsync();
        await agent.StartAsync();
        await RejectedAsync("mounted over the copies");

        await OnNodeAsync("umount --lazy mnt/pool");
        await ReadVolumeAsync();
        await Guest.ExpectAsync(agent.GuestUri("v"), 8, "1M", "4k");
    }

    [Fact(NeedsRoot = true)]
    public async Task An_empty_disk_replaces_a_disk_but_the_root_disk_needs_consent()
    {
        await OnNodeAsync("mount --bind one mnt/pool");
        await StartAsync("slave");
        await WriteVolumeAsync();

        await OnNodeAsync("umount --lazy mnt/pool");
        await RejectedAsync("is not mounted");
        await OnNodeAsync("mount --bind two mnt/pool");
        await PrepareAsync("second");
        await OnNodeAsync("test -e two/second/disk.raw; umount --lazy mnt/pool; touch mnt/pool/accept-pool");
        await PrepareAsync("third");

        Directory.GetDirectories(Pool).ShouldBe([Path.Combine(Pool, "third")]);
        File.Exists(Path.Combine(Pool, "accept-pool")).ShouldBeFalse();
    }

    [Fact(NeedsRoot = true), Trait("Run", "rare")]
    public async Task A_mount_that_does_not_propagate_restarts_only_an_agent_without_copies()
    {
        await StartAsync("private");
        await OnNodeAsync("mount --bind one mnt");
        (await agent.WaitForExitAsync()).ShouldBe(0);
        await StartAsync("private");
        await PoolAsync(pool => pool.TotalBytes == DiskBytes);
        await WriteVolumeAsync();

        await OnNodeAsync("mount --make-private mnt; mount --bind two mnt");
        await RejectedAsync("still has the former disk");
        await ReadVolumeAsync();
    }

    [Fact(NeedsRoot = true), Trait("Run", "rare")]
    public async Task A_disk_that_arrives_between_the_start_of_the_container_and_that_of_the_agent_causes_a_restart()
    {
        await OnNodeAsync("mount --bind one mnt");
        await StartAsync("private");
        await WriteVolumeAsync();
        await agent.TerminateAsync();
        await OnNodeAsync("umount mnt");

        string mountFirst = $"nsenter --mount --target={node.Pid} mount --bind \"$0/one\" \"$0/mnt\"; exec \"$@\"";
        agent.Launcher = [.. agent.Launcher, "sh", "-ec", mountFirst, root.Path];
        agent.Launch();

        (await agent.WaitForExitAsync()).ShouldBe(0);
        await StartAsync("private");
        await ReadVolumeAsync();
    }

    [Fact(NeedsRoot = true), Trait("Run", "rare")]
    public async Task The_copies_on_a_late_disk_are_opened_even_if_the_agents_note_is_damaged()
    {
        await OnNodeAsync("mount --bind one mnt/pool");
        await StartAsync("slave");
        await WriteVolumeAsync();
        await agent.TerminateAsync();
        await OnNodeAsync("umount mnt/pool; truncate --size 9 state/pool-*");
        await StartAsync("slave");

        await OnNodeAsync("mount --bind one mnt/pool");
        await agent.WaitForExitAsync();
        await agent.StartAsync();
        await ReadVolumeAsync();
    }

    public async ValueTask DisposeAsync()
    {
        await agent.DisposeAsync();
        await node.DisposeAsync();
        root.Dispose();
    }

    private async Task StartAsync(string propagation)
    {
        agent.Launcher = ["nsenter", "--mount", $"--target={node.Pid}", "unshare", "--mount", "--propagation", propagation];
        await agent.StartAsync();
        await PoolAsync(pool => pool.Healthy);
    }

    private async Task OnNodeAsync(string script) =>
        (await Tool.RunAsync("nsenter", "--mount", $"--target={node.Pid}", "sh", "-ec", $"cd \"$0\"; {script}", root.Path)).EnsureSuccess();

    private Task PoolAsync(Func<PoolStatus, bool> condition) => Eventually.TrueAsync(
        async () => (await agent.Client.StatusAsync(new StatusRequest())).Node.Pools.Any(pool => pool.Name == "other" && condition(pool)),
        "the pool has the expected status");

    /// <summary>The new copy comes first, because it must be rejected even before the next probe.</summary>
    private async Task RejectedAsync(string reason)
    {
        await Should.ThrowAsync<RpcException>(() => PrepareAsync("rejected"));
        await PoolAsync(pool => pool is { Healthy: false, TotalBytes: 0 } && pool.Message.Contains(reason, StringComparison.Ordinal));
    }

    private async Task PrepareAsync(string uid)
    {
        new VolumeRecordFile(agent.ArbiterDirectory, uid).TryCreate(new(uid, 1, "a", "b", SecondaryState.Stale));
        PrepareRequest request = AgentPair.Request(uid, 1, Role.Primary);
        request.Pool = "other";
        await agent.Client.PrepareAsync(request);
    }

    private async Task WriteVolumeAsync()
    {
        await PrepareAsync("v");
        await Guest.WriteAsync(agent.GuestUri("v"), 7, "0", "64k");
    }

    private async Task ReadVolumeAsync()
    {
        await Eventually.TrueAsync(async () => await agent.FindStatusAsync("v") is { Opening: false }, "the copy is open");
        await Guest.ExpectAsync(agent.GuestUri("v"), 7, "0", "64k");
    }
}
