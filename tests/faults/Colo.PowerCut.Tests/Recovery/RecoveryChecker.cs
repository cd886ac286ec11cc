using System.Text.RegularExpressions;
using Colo.Agent.Volumes;
using Colo.Contracts;
using Colo.Replication;
using Colo.Testing;

namespace Colo.PowerCut.Tests;

/// <summary>The point of a power cut, and which unsynced changes survive it.</summary>
public sealed record Cut(string Node, int Step, CutKind Kind, int Seed);

/// <summary>
/// Recovers a node with the agent's own code. Reports lost flushed data, foreign bytes, a decreased term, a torn state file, a wrong
/// checkpoint view or a false alarm of the checksums.
/// </summary>
public sealed partial class RecoveryChecker(RecordedRun run, Machine machine)
{
    private const int Leaks = 3;

    /// <summary>Number of resyncs by mode.</summary>
    public Dictionary<string, int> Resyncs { get; } = new(StringComparer.Ordinal);

    /// <summary>Number of overlay pairs that qemu-img has checked.</summary>
    public int OverlaysChecked { get; private set; }

    /// <summary>Returns what is wrong after the cut, or null.</summary>
    public async Task<string?> FaultAsync(Cut cut) => await RecoveryFaultAsync(cut) ?? await FalseAlarmAsync(cut, cut.Node);

    /// <summary>If both machines lose power, a resync must leave both disks equal and correct.</summary>
    public async Task<string?> PairFaultAsync(Cut cut, ResyncMode resync) =>
        await ResyncFaultAsync(cut, resync) ?? await FalseAlarmAsync(cut, "a") ?? await FalseAlarmAsync(cut, "b");

    /// <summary>If only the processes die, the current overlays must be valid and read as the last checkpoint.</summary>
    public async Task<string?> OverlayFaultAsync(Cut cut, BufferMedium medium)
    {
        await RestoreAsync(cut, ["b"]);
        string directory = medium == BufferMedium.Disk
            ? Path.Combine(Path.GetDirectoryName(machine.DiskOf("b"))!, "buffer")
            : Path.Combine(run.Root, "b", "mem", "b", RecordedRun.Uid);
        string state = Path.Combine(Path.GetDirectoryName(machine.DiskOf("b"))!, ReplicaFiles.StateFileName);
        string boot = File.Exists(state) ? new StoredReplicaFile(state).Read()!.BootId : "";
        Replication.EpochRecord record = new EpochStore(directory, machine.DiskOf("b"), run.SizeBytes, boot).Read();
        if (record.Phase is not (Replication.EpochPhase.Replicating or Replication.EpochPhase.Committing))
        {
            return null;
        }

        string active = Path.Combine(directory, $"active-{record.Epoch}.qcow2");
        foreach (string image in new[] { Path.Combine(directory, $"hidden-{record.Epoch}.qcow2"), active })
        {
            ToolResult check = await Tool.RunAsync("qemu-img", "check", image);
            if (check.ExitCode is not (0 or Leaks))
            {
                return $"{cut}: {image}: qemu-img check ended with {check.ExitCode}\n{check.Output}{check.Error}";
            }
        }

        OverlaysChecked++;
        string flat = Path.Combine(run.Root, "flat.raw");
        (await Tool.RunAsync("qemu-img", "convert", "-O", "raw", active, flat)).EnsureSuccess();
        TakenCheckpoint? checkpoint = run.Checkpoints.Find(c => c.ClosedEpoch == record.Epoch - 1);
        string? fault = checkpoint is null || record.Phase == Replication.EpochPhase.Committing
            ? null
            : run.History.FaultAt(await File.ReadAllBytesAsync(flat), checkpoint.LastChange);
        return fault is null ? null : $"{cut}: {active} is not the checkpoint that ended with change {checkpoint!.LastChange}: {fault}";
    }

    private async Task<string?> RecoveryFaultAsync(Cut cut)
    {
        (long certain, long possible) = await RestoreAsync(cut, [cut.Node]);
        await using RecoveredNode node = await RecoveredNode.StartAsync(run, cut.Node);
        if (node.Status is not { } status)
        {
            return run.Prepared[cut.Node] <= certain ? "its replica is gone" : null;
        }

        string? fault = status.Role == Role.Primary
            ? await PrimaryFaultAsync(cut, node, certain, possible)
            : await SecondaryFaultAsync(cut, node, certain, possible);
        return fault is null ? null : $"{cut}: {fault}\n{status}\n{node.Log}";
    }

    private async Task<string?> ResyncFaultAsync(Cut cut, ResyncMode resync)
    {
        (long certain, long possible) = await RestoreAsync(cut, ["a", "b"]);
        await using RecoveredNode a = await RecoveredNode.StartAsync(run, "a", hasPeer: true);
        await using RecoveredNode b = await RecoveredNode.StartAsync(run, "b", hasPeer: true);
        await a.WhenSettledAsync();
        VolumeRef volume = new() { Uid = RecordedRun.Uid, Term = 1 };
        await b.Calls.StartAsync(volume, null, resync, CancellationToken.None);
        await a.Calls.AttachSecondaryAsync(volume, new("b", b.ReplicationAddress, "", ""), resync, wait: true, CancellationToken.None);
        Match mode = Resynced().Match(a.Log);
        Resyncs[mode.Groups["mode"].Value] = Resyncs.GetValueOrDefault(mode.Groups["mode"].Value) + 1;
        string? fault = await a.ReadAsync(run.SizeBytes) is { } disk
            ? run.History.Fault(disk, certain, possible) : "the primary cannot be read";
        ToolResult compare = await Tool.RunAsync("qemu-img", "compare", "--image-opts", Unlocked("a"), Unlocked("b"));
        return fault is null && compare.ExitCode == 0 ? null : $"{cut}: {fault}\n{compare.Output}{compare.Error}\n{a.Log}\n{b.Log}";
    }

    /// <summary>The recovered agent has stopped. What it has found or repaired is stored by now.</summary>
    private async Task<string?> FalseAlarmAsync(Cut cut, string node) =>
        await new StoredChecksums(machine.DiskOf(node)).FalseAlarmAsync() is { } alarm ? $"{cut}: {node} has {alarm}" : null;

    private async Task<(long Certain, long Possible)> RestoreAsync(Cut cut, string[] nodes)
    {
        Random random = new(cut.Seed);
        CrashImage image = Image(cut.Kind);

        // Sometimes only some of the nodes lose their unflushed data. Each bit spares one.
        int spared = random.Next((1 << nodes.Length) - 1);
        Dictionary<string, CrashImage> images = nodes
            .Select((node, i) => (node, i))
            .ToDictionary(n => n.node, n => ((spared >> n.i) & 1) == 1 ? Image(CutKind.EverythingMore) : image, StringComparer.Ordinal);

        // The record is usually on another machine, but sometimes loses power too.
        CrashImage records = random.Next(4) == 0 ? image : Image(CutKind.ProcessDeath);
        long certain = run.TimeOf(cut.Step);
        await machine.RestoreAsync(images, records, certain, withMemory: cut.Kind == CutKind.ProcessDeath);
        return (certain, cut.Step + 1 < run.Log.StepTimes.Count ? run.TimeOf(cut.Step + 1) : long.MaxValue);

        CrashImage Image(CutKind kind) => new(run.Files, cut.Step, kind, random);
    }

    private async Task<string?> PrimaryFaultAsync(Cut cut, RecoveredNode node, long certain, long possible)
    {
        VolumeStatus status = await node.WhenSettledAsync();
        bool wasPromoted = cut.Node == "b";
        if (status.State == ReplicaState.Faulted)
        {
            // Losing the buffer of an unfinished commit leaves an inconsistent disk that must not be served. That is acceptable only if no
            // flush was acknowledged since the failover.
            bool isInconsistent = wasPromoted && run.CommitsBuffer && certain < run.Committed
                && status.Fault.Contains("the disk is inconsistent", StringComparison.Ordinal);
            return !isInconsistent ? "it is faulted"
                : run.History.WasPromisedDurable(run.LastOfOldPrimary, run.PromotionAnswered, certain)
                ? "a flush was answered before the commit had ended"
                : null;
        }

        if (status.State == ReplicaState.Fenced)
        {
            bool isSuperseded = !wasPromoted && run.Records[^1].Acknowledged <= certain;
            return isSuperseded && await node.ReadAsync(run.SizeBytes) is null ? null : "it is fenced";
        }

        if (await node.ReadAsync(run.SizeBytes) is not { } disk)
        {
            return "it cannot be read";
        }

        return wasPromoted && run.CommitsBuffer
            ? run.History.FaultAfterFailover(disk, run.Checkpoints[^1].LastChange, run.LastOfOldPrimary, certain, possible)
            : run.History.Fault(disk, certain, possible);
    }

    private async Task<string?> SecondaryFaultAsync(Cut cut, RecoveredNode node, long certain, long possible)
    {
        VolumeStatus status = node.Status!;
        if (status.State is not (ReplicaState.Prepared or ReplicaState.Running))
        {
            return $"it is {status.State}";
        }

        if (run.PromotionAnswered <= certain)
        {
            return "its promotion is forgotten: its term went back";
        }

        if (run.Started <= certain && !node.Log.Contains("the last checkpoint are lost", StringComparison.Ordinal))
        {
            return "it does not say that its buffers are lost";
        }

        if (await node.ReadViewAsync(run.SizeBytes) is not null)
        {
            return "it shows a last checkpoint, whose buffers were lost with the machine";
        }

        string? fault = run.History.Fault(await File.ReadAllBytesAsync(machine.DiskOf(cut.Node)), certain, possible);
        return fault is not null && run.CommitsBuffer && run.PromotionAsked <= possible ? null : fault;
    }

    private string Unlocked(string node) => $"driver=raw,file.driver=file,file.locking=off,file.filename={machine.DiskOf(node)}";

    [GeneratedRegex(@"resync (?<mode>\w+) of \d+ bytes ended", RegexOptions.ExplicitCapture | RegexOptions.RightToLeft, 1000)]
    private static partial Regex Resynced();
}
