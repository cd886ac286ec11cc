using Colo.Contracts;
using Colo.Control;

namespace Colo.Cli.Installation.Local;

/// <summary>Reconciles one local VM in a loop, with processes in place of pods.</summary>
public sealed class VmLoop(
    LocalLayout layout, LocalState state, LocalVm vm, IReadOnlyDictionary<string, VolumeLoop> volumes, IAgents agents, TextWriter log)
    : IVmHost
{
    /// <summary>Nothing reports a process that has exited, or a change of a volume's status.</summary>
    private static readonly TimeSpan LongestPause = TimeSpan.FromMilliseconds(500);

    private readonly TimeProvider time = TimeProvider.System;
    private readonly SemaphoreSlim wake = new(0);
    private readonly VolumeEvents events = new(vm.Name, TimeProvider.System, log);
    private volatile LocalVm? changed;
    private volatile VmStatus status = new() { Record = vm.LoadRecord(layout), Message = "not reconciled yet" };
    private volatile VmRequest? request;
    private volatile VmOutcome? last;

    public ProtectedVirtualMachine Latest => WithStatus((changed ?? vm).Manifest);

    public IReadOnlyList<RecordedEvent> Events => events.Latest;

    public string Image => "";

    /// <summary>The loops of all VMs, for their start order.</summary>
    public IEnumerable<VmLoop> All { get; init; } = [];

    private IEnumerable<VmProcesses> Processes => VmProcesses.Find(layout, state.Nodes, [vm]);

    public async Task RunAsync(CancellationToken token)
    {
        await using VmReconciler reconciler = new(agents, time, Wake);

        // A failover begins with a change of a volume's record.
        using FileSystemWatcher records = new(layout.Records) { NotifyFilter = NotifyFilters.LastWrite | NotifyFilters.FileName };
        records.Changed += (_, _) => Wake();
        records.Renamed += (_, _) => Wake();
        records.EnableRaisingEvents = true;
        while (true)
        {
            TimeSpan pause = LongestPause;
            try
            {
                VmOutcome outcome = last = await reconciler.ReconcileAsync(Latest, request, this, token);
                (status, pause) = (outcome.Status, outcome.Recheck < pause ? outcome.Recheck : pause);
                outcome.Events.ToList().ForEach(events.Add);
                Processes.ToList().ForEach(instance => instance.RestartKeeperIfExited());
            }
            catch (Exception e) when (e is IOException or InvalidDataException or UnauthorizedAccessException or CommandException)
            {
                events.Add(new("ReconcileFailed", e.Message, IsWarning: true));
            }

            await wake.WaitAsync(pause, token);
        }
    }

    /// <summary>The status shows the result, as soon as it has observed the new generation.</summary>
    public void Change(LocalVm next, VmRequest? wanted)
    {
        ObjectMetadata metadata = next.Manifest.Metadata with { Generation = (Latest.Metadata.Generation ?? 0) + 1 };
        changed = next with { Manifest = next.Manifest with { Metadata = metadata } };
        request = wanted ?? request;
        Wake();
    }

    private ProtectedVirtualMachine WithStatus(ProtectedVirtualMachine manifest) =>
        manifest with { Metadata = manifest.Metadata with { Uid = vm.Uid }, Status = status };

    public ReplicatedVolume? FindVolume(string name)
    {
        if (volumes.GetValueOrDefault(name)?.Latest is not { } volume || volume.Metadata.Namespace != vm.Manifest.Metadata.Namespace)
        {
            return null;
        }

        // The volume's loop publishes its status only after the promotion, which waits for the VM.
        return layout.RecordOf(volume.Metadata.Uid!).Read() is not { } record
            ? volume
            : volume with
            {
                Status = volume.Status! with
                {
                    CurrentPrimary = record.Primary,
                    CurrentSecondary = record.Secondary,
                    SecondaryState = record.SecondaryState,
                    OtherSecondaries = record.OtherSecondaries,
                    Term = record.Term,
                    RecordRollbackTerm = record.RollbackTerm,
                    RecordFill = record.Fill,
                    Phase = record.Term == volume.Status.Term ? volume.Status.Phase : VolumePhase.FailingOver,
                    Conditions = record.Term == volume.Status.Term ? volume.Status.Conditions : [],
                },
            };
    }

    /// <summary>`up` rejects a second spec with the same volume, but a guest may not have released it yet.</summary>
    public string? OtherUserOf(string volume) => All.Where(loop => loop != this).Select(loop => loop.Latest)
        .FirstOrDefault(other => other.RunningVolumes().Contains(volume, StringComparer.Ordinal))?.Metadata.Name;

    public Task<IReadOnlyDictionary<string, byte[]>?> FindSecretAsync(string name, CancellationToken token) =>
        Task.FromResult(state.FindSecret(vm, name));

    public IEnumerable<VmNeighbour> Neighbours() => VmNeighbour.Of(
        Latest.Metadata, All.Select(loop => loop.Latest),
        other => All.First(loop => loop.Latest.Metadata.Uid == other.Metadata.Uid).last?.UpToken);

    public bool AcceptsVms(string node) => true;

    public IReadOnlyList<HostedInstance> Instances() =>
        [.. Processes.Select(p => p.HasEnded
            ? new HostedInstance(p.Token, HostedState.Ended, p.EndReason)
            : new(p.Token, HostedState.Present))];

    public Task StoreRecordAsync(VmStatus next, CancellationToken token)
    {
        LocalState.SaveJson(layout.VmRecord(vm.Uid), next.Record);
        status = next;
        return Task.CompletedTask;
    }

    public Task LaunchAsync(VmInstance instance, VmMachine machine, bool isSecondary, CancellationToken token)
    {
        new VmProcesses(layout, instance.Node, vm.Uid, instance.Token).Start(machine);
        return Task.CompletedTask;
    }

    public Task RemoveAsync(long instanceToken, CancellationToken token) =>
        Task.WhenAll(Processes.Where(p => p.Token == instanceToken).Select(p => p.RemoveAsync(token)));

    public Task RequestSwitchoverAsync(string volume, string node, CancellationToken token)
    {
        _ = volumes[volume].RequestAsync(VolumeRequest.SwitchOver(node), madeAt: null, token);
        return Task.CompletedTask;
    }

    private void Wake()
    {
        if (wake.CurrentCount == 0)
        {
            wake.Release();
        }
    }
}
