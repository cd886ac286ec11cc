using System.Globalization;
using System.Text.RegularExpressions;
using Colo.Cli.Installation;
using Colo.Cli.Installation.Local;
using Colo.Contracts;
using Colo.Testing;
using Colo.Testing.Disks;
using Colo.Testing.Local;

namespace Colo.EndToEnd.Tests.SigkillRounds;

/// <summary>Controls the agents of a `coloctl local` installation directly, which is faster than running commands.</summary>
internal sealed partial class TwoNodes
{
    /// <summary>Only detects hangs.</summary>
    private static readonly TimeSpan HangTimeout = TimeSpan.FromSeconds(90);

    private readonly LocalLayout layout;
    private readonly LocalState state;
    private readonly LocalVolume volume;
    private readonly ControlClient control;
    private readonly VolumeRecordFile record;

    public TwoNodes(LocalLayout layout)
    {
        this.layout = layout;
        state = LocalState.LoadRequired(layout);
        volume = state.Volumes.Single();
        control = new ControlClient(layout);
        record = new VolumeRecordFile(layout.Records, volume.Uid);
    }

    public string Uid => volume.Uid;

    /// <summary>The arbiter's current record.</summary>
    public VolumeRecord Record => record.Read().ShouldNotBeNull();

    public string Disk(string node) => Path.Combine(layout.Pool(node, volume.Manifest.Spec.StoragePool), Uid, "disk.raw");

    public string Buffers(string node) => Path.Combine(layout.AgentMemoryBuffers(node), node, Uid);

    /// <summary>SIGKILL; returns when the process is gone.</summary>
    public async Task KillAsync(string node) =>
        (await Agent(node).KillAsync(CancellationToken.None)).ShouldBeTrue($"{node}'s agent had exited unexpectedly");

    public async Task StartAsync(string node)
    {
        AgentProcess agent = Agent(node);
        agent.Start(Built.Program("Colo.Agent", "colo-agent"), state);
        await agent.WaitUntilAnsweringAsync(CancellationToken.None);
    }

    public async Task CheckpointAsync() => await control.TrySendAsync(
        new(ControlVerb.Request) { Request = VolumeRequest.Checkpoint(), Waits = true }, CancellationToken.None);

    public async Task<ReplicatedVolumeStatus> StatusAsync() =>
        (await control.SendAsync(new(ControlVerb.ListVolumes), CancellationToken.None)).Volumes.Single().Volume.Status!;

    /// <summary>Also waits for the background resync of the writes that were in flight at a restart.</summary>
    public async Task UntilProtectedAsync()
    {
        using CancellationTokenSource limit = new(HangTimeout);
        ReplicatedVolumeStatus status;
        while ((status = await StatusAsync()) is not { Phase: VolumePhase.Protected, Resync: null }
            || Record.SecondaryState != Contracts.SecondaryState.InSync)
        {
            limit.IsCancellationRequested.ShouldBeFalse($"still {status.Phase} after {HangTimeout}: {status.Message}; {Record}");
            await Task.Delay(TimeSpan.FromMilliseconds(30));
        }
    }

    /// <summary>Returns mode and size of each completed resync, from the agents' logs.</summary>
    public IReadOnlyList<(string Mode, long Bytes)> Resyncs() =>
        [.. from node in state.Nodes
            from Match told in CompletedResync().Matches(File.ReadAllText(layout.AgentLog(node)))
            select (told.Groups[1].Value, long.Parse(told.Groups[2].ValueSpan, CultureInfo.InvariantCulture))];

    /// <summary>The lines in which an agent has reported damaged blocks.</summary>
    public IReadOnlyList<(string Node, string Line)> Alarms() =>
        [.. from node in state.Nodes
            from line in File.ReadLines(layout.AgentLog(node))
            where line.Contains(SilentDamage.Alarm, StringComparison.Ordinal)
            select (node, line)];

    /// <summary>Keeps the logs for diagnosing a failure.</summary>
    public void SaveLogs(string directory)
    {
        Directory.CreateDirectory(directory);
        File.Copy(layout.ControlLog, Path.Combine(directory, "control.log"), overwrite: true);
        File.Copy(record.Path, Path.Combine(directory, "record"), overwrite: true);
        foreach (string node in state.Nodes)
        {
            File.Copy(layout.AgentLog(node), Path.Combine(directory, node + ".log"), overwrite: true);
        }
    }

    [GeneratedRegex(@"resync (\w+) of (\d+) bytes ended: Completed")]
    private static partial Regex CompletedResync();

    private AgentProcess Agent(string node) => new(layout, state.Agents.Single(a => a.Node == node));
}
