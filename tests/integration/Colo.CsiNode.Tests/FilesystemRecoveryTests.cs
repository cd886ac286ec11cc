using Colo.Agent.Csi;
using Colo.Agent.Volumes;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Fronts;
using Colo.Linux;
using Colo.Testing;
using Grpc.Core;
using Microsoft.Extensions.Logging.Abstractions;

namespace Colo.CsiNode.Tests;

/// <summary>The next pod of a filesystem that was not unmounted cleanly.</summary>
public sealed class FilesystemRecoveryTests(MemoryNode host) : IClassFixture<MemoryNode>
{
    private TestNode Node => host.Node;

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_stage_on_full_pools_keeps_the_journal(bool hasErrors)
    {
        (Claim claim, MemoryVolume volume) = host.Create("ext4");
        await claim.StartPodAsync();
        await Node.RunAsync($"cd {claim.Target()}; for d in $(seq 50); do mkdir $d; echo kept >$d/file; done; sync */file * .");
        await (hasErrors ? Node.RunAsync(claim.RecordErrorCommand) : Task.CompletedTask);
        volume.Front!.IsRevoked = true;
        await claim.StopPodAsync();

        // A full pool rejects only the writes into holes.
        volume.Disk.Fault = (request, at) => request == "write" && volume.IsHole(at) ? BlockStatus.NoSpace : BlockStatus.Ok;
        string error = await claim.StageAsync().ShouldFailAsync(StatusCode.Internal);
        volume.Disk.Fault = null;

        await claim.StartPodAsync();
        (await Node.RunAsync($"cat {claim.Target()}/*/file | grep -c kept")).ShouldBe("50");
        error.ShouldContain("pools are full");
        await claim.StopPodAsync();
    }

    [Theory]
    [InlineData(false, BlockStatus.NoSpace)]
    [InlineData(true, BlockStatus.Ok)]
    public async Task The_next_agent_rejects_writes_only_if_one_failed_during_the_stage(bool isComplete, BlockStatus expected)
    {
        using TempDirectory directory = new();
        MemoryVolume volume = new(4096);
        StagedVolume first = await StoreStageAsync(directory, volume, isComplete);
        volume.Disk.Fault = (_, _) => BlockStatus.NoSpace;
        await first.Disk.WriteAsync(0, new byte[512]);
        volume.Disk.Fault = null;

        (await Resume(directory, first).Disk.WriteAsync(0, new byte[512])).ShouldBe(expected);
    }

    [Theory]
    [InlineData(nameof(Ext4Change.Repair), "read")]
    [InlineData(nameof(Ext4Change.Growth), "write")]
    public async Task The_next_agent_watches_a_change_of_ext4_that_the_former_one_started(string change, string failingRequest)
    {
        using TempDirectory directory = new();
        MemoryVolume volume = new(4096);
        StagedVolume first = await StoreStageAsync(directory, volume, isComplete: change == nameof(Ext4Change.Growth));
        IBlockDevice resumed = null!;
        await first.ChangeExt4Async(Enum.Parse<Ext4Change>(change), () => Task.FromResult(resumed = Resume(directory, first).Disk));

        volume.Disk.Fault = (request, _) => request == failingRequest ? BlockStatus.IoError : BlockStatus.Ok;
        await resumed.ReadAsync(0, new byte[512]);
        await resumed.WriteAsync(0, new byte[512]);
        volume.Disk.Fault = null;

        (await resumed.WriteAsync(0, new byte[512])).ShouldBe(BlockStatus.IoError);
    }

    [Fact]
    public async Task E2fsck_writes_nothing_after_a_read_error()
    {
        (Claim claim, MemoryVolume volume) = host.Create("ext4");
        await claim.StartPodAsync();
        await claim.WriteAsync("kept");
        volume.Front!.IsRevoked = true;
        await claim.StopPodAsync();
        byte[] before = volume.Disk.Content.ToArray();

        // dd makes the failing read, because the offsets of e2fsck's own reads depend on the kernel's read-ahead.
        const int BadSector = 20001;
        volume.Disk.Fault = (request, at) => request == "read" && at == BadSector * 512 ? BlockStatus.IoError : BlockStatus.Ok;
        Node.Replace("e2fsck", $"""dd if="$2" of=/dev/null skip={BadSector} count=1 iflag=direct; exec $real "$@" """);
        string error = await claim.StageAsync().ShouldFailAsync(StatusCode.Internal);
        Node.Restore("e2fsck");

        volume.Disk.Content.SequenceEqual(before).ShouldBeTrue();
        error.ShouldContain("its disk failed");
        await claim.StartPodAsync();
        (await claim.ReadAsync()).ShouldBe("kept");
        await claim.StopPodAsync();
    }

    [Fact]
    public async Task Ext4_does_not_store_its_superblock_after_its_journal_failed_during_a_growth()
    {
        (Claim claim, MemoryVolume volume) = host.Create("ext4");
        await claim.StartPodAsync();
        await claim.WriteAsync("kept");
        string full = Node.File("full");
        int superblockWrites = 0;
        volume.Disk.Fault = (request, at) =>
        {
            bool isAffected = request == "write" && File.Exists(full);
            Interlocked.Add(ref superblockWrites, isAffected && at == 0 ? 1 : 0);
            return isAffected && at > 0 ? BlockStatus.NoSpace : BlockStatus.Ok;
        };

        // A real growth needs CAP_SYS_RESOURCE. Other changes make the journal fail in the same way.
        Node.Replace("resize2fs", $"touch {full}; cd {claim.Target()}; mkdir a; sync a; mkdir b; true");
        string error = await claim.ExpandAsync(0).ShouldFailAsync(StatusCode.Internal);
        Node.Restore("resize2fs");

        superblockWrites.ShouldBe(0);
        error.ShouldContain("pools are full");
        (await claim.StatsAsync()).VolumeCondition.Message.ShouldContain("delete the pod");
        volume.Disk.Fault = null;
        await claim.UnpublishAsync();
        await claim.PublishAsync();
        (await claim.ReadAsync()).ShouldBe("kept");
        await claim.StopPodAsync();
    }

    /// <summary>The kernel would use a wrong size if the journal contains a growth.</summary>
    [Fact]
    public async Task The_journal_of_ext4_is_replayed_before_the_mount()
    {
        (Claim claim, MemoryVolume volume) = host.Create("ext4");
        await claim.StartPodAsync();
        await claim.WriteAsync("kept");
        volume.Front!.IsRevoked = true;
        await claim.StopPodAsync();

        string superblock = Node.File("superblock");
        Node.Replace("mount", $"""dumpe2fs -h $(echo "$@" | grep -o '/dev/loop[0-9]*') >{superblock} && exec $real "$@" """);
        await claim.StageAsync();
        Node.Restore("mount");

        (await File.ReadAllTextAsync(superblock)).ShouldNotContain("needs_recovery");
        await claim.PublishAsync();
        (await claim.ReadAsync()).ShouldBe("kept");
        await claim.StopPodAsync();
    }

    [Theory]
    [InlineData("orphan_file")]
    [InlineData("^orphan_file")]
    public async Task An_ext4_that_stopped_with_open_deleted_files_is_repaired(string feature)
    {
        Claim claim = host.Create("ext4").Claim;
        Node.Replace("mkfs.ext4", $"""exec $real "$@" -O {feature}""");
        await claim.StartPodAsync();
        Node.Restore("mkfs.ext4");
        await claim.WriteAsync("kept");
        const string ShareAttributeBlock = "import os; [os.setxattr(name, 'user.large', b'x' * 200) for name in ('a', 'data')]";
        await Node.RunAsync($"""cd {claim.Target()}; touch a; /usr/bin/python3 -c "{ShareAttributeBlock}" """);

        // The freeze empties the journal. Otherwise its copy of the superblock would erase the error.
        await Node.RunAsync($"cd {claim.Target()}; exec 3>a 4>b 5>c; rm a b c; fsfreeze -f .; fsfreeze -u .; {claim.RecordErrorCommand}");
        await claim.StopPodAsync();

        await claim.StartPodAsync();
        (await claim.ReadAsync()).ShouldBe("kept");
        (await Node.RunAsync($"dumpe2fs -h {TestNode.LoopsOf(claim.Name).Single().Path}")).ShouldNotContain("with errors");
        await claim.StopPodAsync();
    }

    [Theory]
    [InlineData("ext4")]
    [InlineData("xfs")]
    public async Task A_repeated_publish_replaces_a_stopped_filesystem_unless_its_pod_runs(string kind)
    {
        (Claim claim, MemoryVolume volume) = host.Create(kind);
        string pod = $"{Guid.NewGuid()}";
        Node.SetProcessCount($"pod{Guid.NewGuid()}", 1);
        await claim.PublishAsync(pod);
        await claim.WriteAsync("kept", pod);
        volume.Disk.Fault = (request, _) => request == "read" ? BlockStatus.Ok : BlockStatus.IoError;
        (await Node.TryRunAsync($"mkdir {claim.Target(pod)}/lost && sync {claim.Target(pod)}/lost")).ExitCode.ShouldNotBe(0);
        volume.Disk.Fault = null;

        // After a final error, the kubelet would never unpublish the target.
        Node.SetProcessCount("pod" + pod, 1);
        await Node.Client.NodePublishVolumeAsync(claim.PublishRequest(pod)).ShouldFailAsync(StatusCode.Unavailable);

        Node.SetProcessCount("pod" + pod, 0);
        await claim.PublishAsync(pod);
        (await claim.ReadAsync(pod)).ShouldBe("kept");
        await claim.WriteAsync("works", pod);
        await claim.UnstageAsync();
    }

    /// <summary>The kubelet starts a pod after this error, but not after others.</summary>
    [Fact]
    public async Task The_growth_of_a_read_only_filesystem_fails_as_a_precondition()
    {
        Claim claim = host.Create("ext4").Claim;
        await claim.StageAsync();
        await claim.UnstageAsync();
        claim = claim with { MountFlags = ["ro"] };
        await claim.StartPodAsync();

        (await claim.ExpandAsync(0).ShouldFailAsync(StatusCode.FailedPrecondition)).ShouldContain("read-only");
        await claim.StopPodAsync();
    }

    private static async Task<StagedVolume> StoreStageAsync(TempDirectory directory, MemoryVolume volume, bool isComplete)
    {
        FrontSpec spec = new("default", "name", "uid", 4096, ConsumerAccess.Exclusive, 1);
        StageState state = new(spec, "device", "/stage", "ext4", BootId.Current) { Targets = [], IsComplete = isComplete };
        StagedVolume staged = new(directory.Path, state, volume.Open(spec));
        await staged.StoreAsync(state);
        return staged;
    }

    /// <summary>The volume as the next agent finds it.</summary>
    private static StagedVolume Resume(TempDirectory directory, StagedVolume former) =>
        new(directory.Path, StagedVolume.Load(directory.Path, NullLogger.Instance).Single(), former.Front);
}
