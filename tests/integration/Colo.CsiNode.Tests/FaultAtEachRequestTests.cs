using Colo.Blocks;

namespace Colo.CsiNode.Tests;

/// <summary>
/// Repeats a stage with a fault at its first request, then at its second, and so on. After each fault, the next pod must start without
/// a person, and find every synced file in a consistent filesystem. Only `make stages` tries every request.
/// </summary>
[Trait("Run", "faults")]
public sealed class FaultAtEachRequestTests(MemoryNode host) : IClassFixture<MemoryNode>
{
    private const int SyncedFiles = 20;

    private static readonly bool TriesEveryRequest = Environment.GetEnvironmentVariable("COLO_EVERY_REQUEST") == "1";

    public static MatrixTheoryData<string, DiskFault> Cases => new(["ext4", "xfs"], Enum.GetValues<DiskFault>());

    private TestNode Node => host.Node;

    [Theory, MemberData(nameof(Cases))]
    public Task The_first_stage_can_be_repeated(string kind, DiskFault fault) => SweepAsync(host.Create(kind), fault, files: 0);

    [Theory, MemberData(nameof(Cases))]
    public async Task A_stage_after_a_crash_can_be_repeated(string kind, DiskFault fault) =>
        await SweepAsync(await CrashAsync(kind), fault, triesEveryRequest: (kind, fault) is ("ext4", DiskFault.Cut));

    /// <summary>The first block lists the deleted files that were still open. A mount frees them, and waits for that write.</summary>
    [Fact, Trait("Sample", "ci")]
    public async Task A_mount_of_xfs_ends_if_its_disk_fails_while_it_frees_deleted_files() =>
        await SweepAsync(await CrashAsync("xfs"), DiskFault.Cut, triesEveryRequest: true, endBytes: 4096);

    /// <summary>This repair writes into no hole, so full pools cannot disturb it.</summary>
    [Theory, InlineData(DiskFault.Cut), InlineData(DiskFault.LostWrite), InlineData(DiskFault.OneError)]
    public async Task A_stage_of_an_ext4_with_errors_can_be_repeated(DiskFault fault) =>
        await SweepAsync(await CrashAsync("ext4", hasErrors: true), fault);

    /// <summary>e2fsck 1.47.0 leaves freed files in the orphan file. The mount then fails once, and the next e2fsck repairs it.</summary>
    [Theory, InlineData(DiskFault.Cut), InlineData(DiskFault.LostWrite)]
    public async Task A_stage_of_an_ext4_with_an_orphan_file_can_be_repeated(DiskFault fault)
    {
        Node.Replace("mkfs.ext4", """exec $real "$@" -O orphan_file""");
        (Claim, MemoryVolume) crashed = await CrashAsync("ext4");
        Node.Restore("mkfs.ext4");
        await SweepAsync(crashed, fault, mayFailOnce: true);
    }

    /// <summary>Leaves a filesystem with a journal to replay, and with deleted files that were still open.</summary>
    private async Task<(Claim, MemoryVolume)> CrashAsync(string kind, bool hasErrors = false)
    {
        (Claim claim, MemoryVolume volume) = host.Create(kind);
        await claim.StartPodAsync();
        string cut = Node.File(claim.Name + ".cut");
        volume.Disk.Fault = (_, _) => File.Exists(cut) ? BlockStatus.IoError : BlockStatus.Ok;
        await Node.RunAsync(
            $"""
            set -e; cd {claim.Target()}
            exec 3>a 4>b; head -c 100k /dev/urandom >&3; head -c 100k /dev/urandom >&4; sync a b; rm a b
            for d in $(seq {SyncedFiles}); do mkdir $d; echo kept >$d/file; done; sync */file * .
            {(hasErrors ? "fsfreeze -f .; fsfreeze -u .; " + claim.RecordErrorCommand : "")}
            touch {cut}
            """);
        volume.Front!.IsRevoked = true;
        await claim.StopPodAsync();
        volume.Disk.Fault = null;
        return (claim, volume);
    }

    private async Task SweepAsync(
        (Claim, MemoryVolume) start, DiskFault fault, int files = SyncedFiles, bool triesEveryRequest = false, bool mayFailOnce = false,
        long endBytes = long.MaxValue)
    {
        (Claim claim, MemoryVolume volume) = start;
        byte[] image = volume.Disk.Content.ToArray();

        // A sample has a few requests. XFS makes more of them.
        int step = TriesEveryRequest || triesEveryRequest ? 1 : claim.Kind == "xfs" ? 70 : 14;
        for (int number = 1; ; number += step)
        {
            image.CopyTo(volume.Disk.Content);
            using (InjectedFault injected = new(volume, fault, number) { EndBytes = endBytes })
            {
                // Only the next stage must succeed.
                await Record.ExceptionAsync(claim.StageAsync);
                await claim.UnstageAsync();
                if (!injected.HasFired)
                {
                    number.ShouldBeGreaterThan(1, "the stage made no request at which this fault can begin");
                    return;
                }
            }

            if (mayFailOnce)
            {
                await Record.ExceptionAsync(claim.StageAsync);
            }

            (await Record.ExceptionAsync(() => CheckAsync(claim, files))).ShouldBeNull($"after a fault at request {number}");
        }
    }

    private async Task CheckAsync(Claim claim, int files)
    {
        await claim.StartPodAsync();
        (await Node.RunAsync($"cat {claim.Target()}/*/file | grep -c kept; true")).ShouldBe($"{files}");
        await claim.WriteAsync("works");
        await claim.StopPodAsync();
        await claim.CheckFilesystemAsync();
    }
}
