using Colo.Blocks;
using Colo.Contracts;
using Colo.Testing;
using Grpc.Core;
using Mode = Colo.Csi.VolumeCapability.Types.AccessMode.Types.Mode;

namespace Colo.CsiNode.Tests;

/// <summary>Formatting, mounting, waiting and failing. Needs root, e2fsprogs and xfsprogs.</summary>
public sealed class StageTests(MemoryNode host) : IClassFixture<MemoryNode>
{
    private TestNode Node => host.Node;

    [Theory]
    [InlineData(0)]
    [InlineData(9 << 20)]
    [InlineData((16 << 20) - 1)]
    public async Task A_disk_with_one_byte_of_data_is_not_formatted(int offset)
    {
        (Claim claim, MemoryVolume volume) = host.Create("ext4");
        volume.Disk.Content[offset] = 1;
        (await claim.StageAsync().ShouldFailAsync(StatusCode.FailedPrecondition)).ShouldContain("not formatted");
        volume.Disk.Writes.ShouldBe(0);
        volume.Front.ShouldBeNull("the kubelet does not unstage after a final error");
        await claim.ShouldBeGoneAsync();
    }

    [Theory]
    [InlineData(0)]
    [InlineData((16 << 20) - (256 << 10))]
    public async Task A_disk_is_not_formatted_after_a_read_error(int offset)
    {
        (Claim claim, MemoryVolume volume) = host.Create("ext4");
        volume.Disk.Fault = (request, at) => request == "read" && at == offset ? BlockStatus.IoError : BlockStatus.Ok;
        await claim.StageAsync().ShouldFailAsync(StatusCode.Internal);
        volume.Disk.Writes.ShouldBe(0);
    }

    [Fact]
    public async Task A_raw_volume_gets_no_new_pod_while_its_primary_does_not_answer()
    {
        (Claim claim, MemoryVolume volume) = host.Create("block");
        await claim.StartPodAsync();
        volume.Front!.PrimaryFault = "Connecting to the primary.";

        await claim.PublishAsync();
        (await Node.Client.NodePublishVolumeAsync(claim.PublishRequest("next")).ShouldFailAsync(StatusCode.Unavailable))
            .ShouldContain("Connecting to the primary.");

        volume.Front.PrimaryFault = null;
        await claim.PublishAsync("next");
        await claim.UnpublishAsync("next");
        await claim.StopPodAsync();
    }

    [Fact]
    public async Task A_filesystem_of_another_type_is_not_replaced()
    {
        Claim claim = host.Create("ext4").Claim;
        await claim.StageAsync();
        await (claim with { Kind = "xfs" }).StageAsync().ShouldFailAsync(StatusCode.AlreadyExists);
        await claim.UnstageAsync();
        (await (claim with { Kind = "xfs" }).StageAsync().ShouldFailAsync(StatusCode.FailedPrecondition)).ShouldContain("contains ext4");
    }

    /// <summary>A failed stage leaves nothing on the node, so the second one knows only the disk, as another node would.</summary>
    [Theory]
    [InlineData("ext4")]
    [InlineData("xfs")]
    public async Task A_filesystem_whose_mkfs_was_killed_is_made_again(string kind)
    {
        Claim claim = host.Create(kind).Claim;

        // All of mkfs's writes happen except those to the superblock.
        Node.Replace(
            "mkfs." + kind,
            """$real "$@"; dd if=/dev/zero of=$(echo "$@" | grep -o '/dev/loop[0-9]*') bs=4k count=1 conv=fsync; kill -KILL $$""");
        (await claim.StageAsync().ShouldFailAsync(StatusCode.Internal)).ShouldContain("exit code 137");
        Node.Restore("mkfs." + kind);
        await claim.StartPodAsync();
        await claim.WriteAsync("works");
        await claim.StopPodAsync();
    }

    [Fact]
    public async Task A_missing_mkfs_is_named()
    {
        Node.Replace("mkfs.ext4", null);
        string text = await host.Create("ext4").Claim.StageAsync().ShouldFailAsync(StatusCode.FailedPrecondition);
        Node.Restore("mkfs.ext4");
        text.ShouldContain("mkfs.ext4 cannot be started");
    }

    [Fact]
    public async Task A_filesystem_that_fsck_cannot_repair_is_not_mounted()
    {
        (Claim claim, MemoryVolume volume) = host.Create("ext4");
        await claim.StageAsync();
        await claim.UnstageAsync();
        string image = Node.File(claim.Name);
        await File.WriteAllBytesAsync(image, volume.Disk.Content.ToArray());
        await Node.RunAsync($"printf 'clri <2>\\nssv state 2\\n' | debugfs -w -f - {image}");
        (await File.ReadAllBytesAsync(image)).CopyTo(volume.Disk.Content);
        (await claim.StageAsync().ShouldFailAsync(StatusCode.Internal)).ShouldContain("e2fsck cannot repair");
    }

    /// <summary>The offsets are those of the feature words in each superblock. ext4's are little-endian, and XFS's big-endian.</summary>
    [Theory]
    [InlineData("ext4", 1024 + 0x5C, "3C000000" + "C2020000" + "6B040000")]
    [InlineData("xfs", 0xD0, "00000000" + "00000005" + "00000003")]
    public async Task A_new_filesystem_has_only_features_of_the_oldest_supported_kernel(string kind, int offset, string features)
    {
        (Claim claim, MemoryVolume volume) = host.Create(kind);
        Node.Replace("mkfs.ext4", """exec $real -O orphan_file,fast_commit "$@" """);
        await claim.StageAsync();
        Node.Restore("mkfs.ext4");
        await claim.UnstageAsync();

        Convert.ToHexString(volume.Disk.Content.Slice(offset, 12)).ShouldBe(features);
    }

    [Fact]
    public async Task Mount_options_and_the_limit_of_dirty_pages_take_effect()
    {
        Claim claim = host.Create("ext4").Claim with { MountFlags = ["noatime", "commit=7"] };
        await claim.StartPodAsync();
        (await Node.RunAsync($"findmnt -no OPTIONS {claim.Target()}")).Split(',').Intersect(claim.MountFlags).Count().ShouldBe(2);
        string limit = $"/sys/class/bdi/7:{TestNode.LoopsOf(claim.Name).Single().Number}/max_bytes";
        if (File.Exists(limit))
        {
            // The kernel stores a share of its own limit, which changes with the free memory.
            long.Parse(await File.ReadAllTextAsync(limit)).ShouldBeInRange(2 << 20, 24 << 20);
        }

        await claim.StopPodAsync();
    }

    [Theory]
    [InlineData("ext4", true)]
    [InlineData("ext4", false)]
    [InlineData("block", true)]
    [InlineData("block", false)]
    public async Task An_aborted_FUSE_connection_is_reported_and_the_next_pod_gets_a_new_device(string kind, bool isUnstaged)
    {
        Claim claim = host.Create(kind).Claim;
        await claim.StartPodAsync();
        await claim.WriteAsync("kept");
        string device = TestNode.LoopsOf(claim.Name).ShouldHaveSingleItem().Path;
        string connection = (await Node.RunAsync($"/sbin/losetup --noheadings --output BACK-MAJ:MIN {device}")).Split(':')[1];
        string control = Directory.CreateDirectory(Node.File("fusectl")).FullName;
        await Node.RunAsync($"unshare --mount sh -c 'mount -t fusectl none {control} && echo 1 >{control}/{connection}/abort'");
        (await claim.TryWriteAsync("lost")).ExitCode.ShouldNotBe(0);
        await Eventually.TrueAsync(
            async () => (await claim.StatsAsync()).VolumeCondition.Message.Contains("FUSE connection", StringComparison.Ordinal),
            "the condition reports the abort");

        await (isUnstaged ? claim.StopPodAsync() : claim.UnpublishAsync());
        await (isUnstaged ? claim.StartPodAsync() : claim.PublishAsync());

        (await claim.ReadAsync()).ShouldBe("kept");
        await claim.StopPodAsync();
        await claim.ShouldBeGoneAsync();
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_file_with_the_signature_of_a_RAID_member_does_not_prevent_the_next_mount()
    {
        Claim claim = host.Create("xfs").Claim;
        await claim.StartPodAsync();
        await claim.WriteAsync("kept");
        await Node.RunAsync($"""perl -e 'print pack("V", 0xc001d00d) x (1 << 19)' >{claim.Target()}/upload && sync -f {claim.Target()}""");
        (await Node.RunAsync($"/sbin/blkid --probe {TestNode.LoopsOf(claim.Name).Single().Path}")).ShouldContain("VMFS_volume_member");
        await claim.StopPodAsync();

        await claim.StartPodAsync();

        (await claim.ReadAsync()).ShouldBe("kept");
        await claim.StopPodAsync();
    }

    [Fact]
    public async Task The_next_pod_does_not_inherit_an_offset_that_a_pod_has_set_on_its_raw_device()
    {
        const string LoopSetStatus64 = "0x4c04";
        Claim claim = host.Create("block").Claim;
        await claim.StartPodAsync();
        await claim.WriteAsync("first");
        await Node.RunAsync($"""perl -e 'ioctl(STDIN, {LoopSetStatus64}, $s = pack("x24 Q x200", 4096)) or die $!' <>{claim.Target()}""");
        (await claim.StatsAsync()).VolumeCondition.Message.ShouldContain("offset");
        await claim.PublishAsync("next").ShouldFailAsync(StatusCode.FailedPrecondition);

        await claim.UnpublishAsync();
        await claim.PublishAsync();

        (await claim.ReadAsync()).ShouldBe("first");
        await claim.StopPodAsync();
    }

    [Fact]
    public async Task A_read_only_pod_of_a_raw_volume_sees_each_write_of_another_pod()
    {
        Claim claim = host.Create("block").Claim;
        await claim.StartPodAsync();
        await claim.PublishAsync("reader", readOnly: true);
        foreach (string text in new[] { "first", "second" })
        {
            await claim.WriteAsync(text);
            (await claim.ReadAsync("reader")).ShouldBe(text);
        }

        await claim.StopPodAsync();
        await claim.ShouldBeGoneAsync();
    }

    [Theory]
    [InlineData("ext4", "noatmie")]
    [InlineData("ext4", "commit=soon")]
    [InlineData("xfs", "discrad")]
    public async Task A_wrong_mount_option_is_named(string kind, string wrong)
    {
        Claim claim = host.Create(kind).Claim with { MountFlags = ["noexec", $"discard,{wrong}", "noatime"] };
        (await claim.StageAsync().ShouldFailAsync(StatusCode.InvalidArgument)).ShouldContain($"'{wrong}'");
        await claim.ShouldBeGoneAsync();
    }

    [Fact]
    public async Task A_mount_that_fails_for_a_combination_of_options_lists_them_all()
    {
        Claim claim = host.Create("xfs").Claim with { MountFlags = ["rw", "norecovery"] };
        (await claim.StageAsync().ShouldFailAsync(StatusCode.Internal)).ShouldContain("rw,norecovery");
    }

    [Fact]
    public async Task A_read_only_publish_keeps_the_flags_of_the_mount()
    {
        Claim claim = host.Create("ext4").Claim with { MountFlags = ["noexec", "nosuid", "nodev", "noatime"] };
        await claim.PublishAsync(readOnly: true);
        (await Node.RunAsync($"findmnt -no VFS-OPTIONS {claim.Target()}")).ShouldBe("ro,nosuid,nodev,noexec,noatime");
        await claim.StopPodAsync();
    }

    [Fact]
    public async Task A_second_pod_can_read_but_not_write_a_read_only_filesystem()
    {
        Claim claim = host.Create("ext4").Claim;
        await claim.StartPodAsync();
        await claim.PublishAsync("reader", readOnly: true);
        await claim.WriteAsync("first");
        (await claim.TryWriteAsync("second", "reader")).ExitCode.ShouldNotBe(0);
        (await claim.ReadAsync("reader")).ShouldBe("first");
        await claim.PublishAsync("reader").ShouldFailAsync(StatusCode.AlreadyExists);

        await claim.UnpublishAsync("reader");
        await claim.WriteAsync("third");
        await claim.StopPodAsync();
        await claim.ShouldBeGoneAsync();
    }

    [Fact]
    public async Task ReadWriteMany_requests_shared_access_and_needs_a_block_device()
    {
        (Claim claim, MemoryVolume volume) = host.Create("ext4");
        claim = claim with { Mode = Mode.MultiNodeMultiWriter };
        await claim.StageAsync().ShouldFailAsync(StatusCode.InvalidArgument);
        await (claim with { Kind = "block" }).StageAsync();
        volume.Front!.Spec.Access.ShouldBe(ConsumerAccess.Shared);
        await claim.UnstageAsync();
    }

    [Fact]
    public async Task A_further_pod_never_uses_an_old_grant_beside_another_node()
    {
        (Claim claim, MemoryVolume volume) = host.Create("block");
        claim = claim with { Mode = Mode.MultiNodeMultiWriter };
        volume.SharedWith = "node-b";
        await claim.StageAsync();
        MemoryVolume.MemoryFront first = volume.Front.ShouldNotBeNull();
        await claim.PublishAsync("target");
        await claim.PublishAsync("target");
        volume.Front.ShouldBeSameAs(first);

        (await Node.Client.NodePublishVolumeAsync(claim.PublishRequest("successor")).ShouldFailAsync(StatusCode.Unavailable))
            .ShouldContain("in use on node-b");
        await claim.UnpublishAsync("target");
        await claim.PublishAsync("successor");
        MemoryVolume.MemoryFront second = volume.Front.ShouldNotBeNull();
        second.ShouldNotBeSameAs(first, "the operator decides again");

        volume.SharedWith = null;
        await claim.PublishAsync();
        volume.Front.ShouldBeSameAs(second);
        await claim.UnpublishAsync("successor");
        await claim.StopPodAsync();
    }

    [Fact]
    public async Task A_node_at_its_limit_of_volumes_refuses_a_stage()
    {
        (Claim claim, MemoryVolume volume) = host.Create("block");
        volume.IsNodeFull = true;
        (await claim.StageAsync().ShouldFailAsync(StatusCode.ResourceExhausted)).ShouldBe("The node is full.");
    }

    [Fact]
    public async Task A_stage_that_waits_for_its_grant_says_why_and_can_be_repeated()
    {
        (Claim claim, MemoryVolume volume) = host.Create("block");
        TaskCompletionSource<long> grant = new();
        volume.Grant = grant.Task;
        await Eventually.TrueAsync(async () => (await StageBrieflyAsync(claim)).Contains("node-b uses"), "the call names the obstacle");
        MemoryVolume.MemoryFront waiting = volume.Front.ShouldNotBeNull();
        grant.SetResult(7);
        await claim.StageAsync();
        volume.Front.ShouldBeSameAs(waiting);
        await claim.UnstageAsync();
    }

    [Fact]
    public async Task A_front_is_closed_if_the_kubelet_gives_up_its_stage()
    {
        await using MemoryNode impatient = new() { AbandonTimeout = TimeSpan.FromMilliseconds(200) };
        await impatient.InitializeAsync();
        (Claim staged, MemoryVolume used) = impatient.Create("block");
        await staged.StartPodAsync();
        (Claim claim, MemoryVolume volume) = impatient.Create("block");
        volume.Grant = new TaskCompletionSource<long>().Task;
        await Eventually.TrueAsync(async () => (await StageBrieflyAsync(claim)).Contains("node-b uses"), "the front is open");
        await Eventually.TrueAsync(() => volume.Front is null, "the front is closed");
        used.Front.ShouldNotBeNull();
        await staged.StopPodAsync();
    }

    [Theory]
    [InlineData("ext4")]
    [InlineData("block")]
    public async Task A_volume_that_the_kubelet_never_unstages_is_released_and_can_be_published_again(string kind)
    {
        await using MemoryNode impatient = new() { AbandonTimeout = TimeSpan.FromSeconds(1), DeviceReuseDelay = TimeSpan.FromSeconds(1) };
        await impatient.InitializeAsync();
        (Claim claim, MemoryVolume volume) = impatient.Create(kind);
        await claim.StartPodAsync();
        await claim.WriteAsync("kept");

        await claim.UnpublishAsync();

        await Eventually.TrueAsync(() => volume.Front is null, "the front is closed");
        await claim.PublishAsync(readOnly: true);
        (await claim.ReadAsync()).ShouldBe("kept");
        await claim.StopPodAsync();
        await Eventually.TrueAsync(() => TestNode.LoopsOf(claim.Name) is [], "the devices are detached");
    }

    [Fact]
    public async Task A_raw_volume_is_unpublished_only_for_a_pod_whose_link_or_directory_is_gone()
    {
        await using MemoryNode impatient = new() { AbandonTimeout = TimeSpan.FromSeconds(2) };
        await impatient.InitializeAsync();
        (Claim claim, MemoryVolume volume) = impatient.Create("block");
        string kubelet = impatient.Node.Options.KubeletDirectory;
        (Guid running, Guid deleted) = (Guid.NewGuid(), Guid.NewGuid());
        foreach (Guid pod in new[] { running, deleted })
        {
            Directory.CreateDirectory(Path.GetDirectoryName(LinkOf(pod))!);
            File.CreateSymbolicLink(LinkOf(pod), TargetOf(pod));
            await impatient.Node.Client.NodePublishVolumeAsync(new(claim.PublishRequest()) { TargetPath = TargetOf(pod) });
        }

        Directory.Delete($"{kubelet}/pods/{deleted}", recursive: true);
        await Eventually.TrueAsync(() => !File.Exists(TargetOf(deleted)), "the deleted pod's device is unpublished");
        await impatient.Node.RunAsync($"test -b {TargetOf(running)}");

        // A completed pod keeps its directory.
        File.Delete(LinkOf(running));
        await Eventually.TrueAsync(() => volume.Front is null, "the front is closed");

        string LinkOf(Guid pod) => $"{kubelet}/pods/{pod}/volumeDevices/kubernetes.io~csi/{claim.Name}";

        string TargetOf(Guid pod) => $"{kubelet}/plugins/kubernetes.io/csi/volumeDevices/publish/{claim.Name}/{pod}";
    }

    [Theory]
    [InlineData("mkfs.ext4")]
    [InlineData("mount")]
    [InlineData("umount")]
    [InlineData("losetup")]
    public async Task An_interrupted_call_aborts_others_until_its_program_ends_and_can_then_be_repeated(string program)
    {
        Claim claim = host.Create("ext4").Claim;
        bool isStage = program is "mkfs.ext4" or "mount";
        await (isStage ? Task.CompletedTask : claim.StageAsync());
        string entered = Node.File(claim.Name + ".entered");
        Node.Replace(program, $"""touch {entered}; while [ -e {entered} ]; do sleep 0.02; done; exec $real "$@" """);
        using CancellationTokenSource interrupt = new();
        Task call = isStage
            ? Node.Client.NodeStageVolumeAsync(claim.StageRequest, cancellationToken: interrupt.Token).ResponseAsync
            : Node.Client.NodeUnstageVolumeAsync(
                new() { VolumeId = claim.Name, StagingTargetPath = claim.StagingPath }, cancellationToken: interrupt.Token).ResponseAsync;
        await Eventually.TrueAsync(() => File.Exists(entered), $"{program} runs");
        await interrupt.CancelAsync();
        await call.ShouldFailAsync(StatusCode.Cancelled);
        await Node.Client.NodePublishVolumeAsync(claim.PublishRequest()).ShouldFailAsync(StatusCode.Aborted);

        Node.Restore(program);
        File.Delete(entered);
        await claim.StartPodAsync();
        await claim.WriteAsync("works");
        await claim.StopPodAsync();
        await claim.ShouldBeGoneAsync();
    }

    [Theory]
    [InlineData("ext4")]
    [InlineData("xfs")]
    [InlineData("block")]
    public async Task A_revoked_volume_reports_its_condition_and_can_be_unstaged(string kind)
    {
        (Claim claim, MemoryVolume volume) = host.Create(kind);
        await claim.StartPodAsync();
        volume.Front!.IsRevoked = true;
        (await claim.TryWriteAsync("lost")).ExitCode.ShouldNotBe(0);
        (await claim.StatsAsync()).VolumeCondition.ShouldBe(new() { Abnormal = true, Message = "The grant was revoked." });
        await claim.StopPodAsync();
        await claim.ShouldBeGoneAsync();
    }

    [Fact]
    public async Task A_new_pod_gets_a_new_device_after_the_pod_of_a_revoked_one_is_gone()
    {
        (Claim claim, MemoryVolume volume) = host.Create("ext4");
        await claim.StartPodAsync();
        await claim.WriteAsync("kept");
        volume.Front!.IsRevoked = true;
        (await claim.PublishAsync("next").ShouldFailAsync(StatusCode.FailedPrecondition)).ShouldContain("First delete the pod");
        await claim.UnpublishAsync();
        await claim.PublishAsync("next");
        (await claim.ReadAsync("next")).ShouldBe("kept");
        await claim.UnstageAsync();
        await claim.ShouldBeGoneAsync();
    }

    [Theory]
    [InlineData("ext4")]
    [InlineData("xfs")]
    public async Task A_new_pod_does_not_inherit_a_filesystem_that_has_stopped_after_an_error(string kind)
    {
        (Claim claim, MemoryVolume volume) = host.Create(kind);
        await claim.StartPodAsync();
        await claim.WriteAsync("kept");
        volume.Disk.Fault = (request, _) => request == "read" ? BlockStatus.Ok : BlockStatus.IoError;
        (await Node.TryRunAsync($"mkdir {claim.Target()}/lost && sync {claim.Target()}/lost")).ExitCode.ShouldNotBe(0);
        volume.Disk.Fault = null;

        (await claim.PublishAsync("next").ShouldFailAsync(StatusCode.FailedPrecondition)).ShouldContain("stopped after an error");
        await claim.UnpublishAsync();
        await claim.PublishAsync("next");
        (await claim.ReadAsync("next")).ShouldBe("kept");
        await claim.WriteAsync("works", "next");
        await claim.UnstageAsync();
    }

    [Fact]
    public async Task A_new_pod_gets_a_frozen_filesystem_so_that_it_can_thaw_it()
    {
        (Claim claim, _) = host.Create("ext4");
        await claim.StartPodAsync();
        (await Node.TryRunAsync($"fsfreeze --freeze {claim.Target()}")).ExitCode.ShouldBe(0);
        try
        {
            await claim.PublishAsync("next");
        }
        finally
        {
            await Node.TryRunAsync($"fsfreeze --unfreeze {claim.Target()}");
        }

        await claim.WriteAsync("works", "next");
        await claim.UnstageAsync();
    }

    [Fact]
    public async Task A_filesystem_that_a_pod_has_left_frozen_releases_its_device()
    {
        Claim claim = host.Create("xfs").Claim;
        await claim.StartPodAsync();
        await Node.RunAsync($"fsfreeze --freeze {claim.Target()}");

        await claim.StopPodAsync();

        await claim.ShouldBeGoneAsync();
    }

    [Fact]
    public async Task A_leaked_mount_neither_blocks_the_unstage_nor_keeps_unwritten_data()
    {
        Claim claim = host.Create("ext4").Claim;
        await claim.StartPodAsync();
        string leak = Node.File("leak");
        await Node.RunAsync($"mkdir {leak} && mount --bind {claim.Target()} {leak} && echo unsynced >{claim.Data()}");
        await claim.StopPodAsync();
        await claim.StartPodAsync();
        (await claim.ReadAsync()).ShouldBe("unsynced");
        await claim.StopPodAsync();
        await Node.RunAsync($"umount {leak}");
    }

    private static async Task<string> StageBrieflyAsync(Claim claim) => (await Should.ThrowAsync<RpcException>(
        claim.Node.Client.NodeStageVolumeAsync(claim.StageRequest, deadline: DateTime.UtcNow.AddSeconds(1)).ResponseAsync)).Status.Detail;
}
