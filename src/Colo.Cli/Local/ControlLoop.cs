using Colo.Contracts;
using Colo.Control;
using Grpc.Core;

namespace Colo.Cli.Local;

/// <summary>
/// The local control plane: one loop per volume and VM, the request server, and the optional restart of agents. It may be killed at any
/// time, because its state is in state.json, the records and the agents.
/// </summary>
public sealed class ControlLoop : IDisposable
{
    private static readonly TimeSpan AgentCheck = TimeSpan.FromSeconds(1);

    private readonly LocalLayout layout;
    private readonly TextWriter log;
    private readonly TimeProvider time = TimeProvider.System;
    private readonly Dictionary<string, AgentConnection> agents;
    private readonly PolledAgents polled;
    private readonly Dictionary<string, VolumeLoop> loops = new(StringComparer.Ordinal);
    private readonly Dictionary<string, VmLoop> vmLoops = new(StringComparer.Ordinal);
    private readonly List<Task> running = [];
    private readonly LocalSnapshots snapshots;
    private readonly Lock stateLock = new();
    private LocalState state;

    public ControlLoop(LocalLayout layout, TextWriter log)
    {
        this.layout = layout;
        this.log = log;
        state = LocalState.LoadRequired(layout);
        agents =
            state.Agents.ToDictionary(a => a.Node, a => new AgentConnection("unix:" + layout.AgentSocket(a.Node)), StringComparer.Ordinal);
        polled = new PolledAgents(agents, time);
        snapshots = new(layout, new(layout, state), polled, () => vmLoops.Values.Select(vm => vm.Latest));
    }

    public async Task RunAsync(CancellationToken token)
    {
        using CancellationTokenSource stop = CancellationTokenSource.CreateLinkedTokenSource(token);
        StartLoops(stop.Token);
        Task server = new ControlServer(layout.ControlSocket, AnswerAsync).RunAsync(stop.Token);
        Task keeper = KeepAgentsAsync(stop.Token);
        try
        {
            // An exception in a loop is a bug. Exit instead of leaving a volume unmanaged.
            Task first = await Task.WhenAny([server, keeper, .. running]);
            await first;
        }
        catch (Exception e) when (e is OperationCanceledException or RpcException && token.IsCancellationRequested)
        {
            // Normal shutdown. A cancelled call to an agent throws RpcException.
        }
        finally
        {
            await stop.CancelAsync();
            await Task.WhenAll([server, keeper, .. running])
                .ContinueWith(_ => { }, CancellationToken.None, TaskContinuationOptions.None, TaskScheduler.Default);
        }
    }

    public void Dispose()
    {
        foreach (AgentConnection agent in agents.Values)
        {
            agent.Dispose();
        }
    }

    private void StartLoops(CancellationToken token)
    {
        foreach (LocalVolume volume in state.Volumes.Where(v => !loops.ContainsKey(v.Name)))
        {
            VolumeLoop loop = new(layout, volume, polled, intent => Save(volume.Name, v => v with { Intent = intent }), time, log)
            {
                Source = state.SourceOf(volume.Manifest),
                Vm = state.Vms.Select(vm => vm.Manifest)
                    .FirstOrDefault(vm => vm.VolumeNames().Contains(volume.Name, StringComparer.Ordinal))?.Metadata.Name,
                SaveHolders = holders => Save(volume.Name, v => v with { Holders = holders }),
                FindSnapshot = snapshots.FindSourceAsync,
                AwaitedByRevert = fill => snapshots.AwaitedByRevert(volume.Uid, fill),
            };
            loops.Add(volume.Name, loop);
            snapshots.Add(loop);
        }

        running.AddRange(loops.Values.Select(loop => loop.RunAsync(token)));
        running.AddRange(snapshots.Start(token));

        foreach (LocalVm vm in state.Vms)
        {
            vmLoops.Add(vm.Name, new(layout, state, vm, loops, polled, log) { All = vmLoops.Values });
        }

        running.AddRange(vmLoops.Values.Select(loop => loop.RunAsync(token)));
    }

    private void Save(string name, Func<LocalVolume, LocalVolume> change) =>
        Save(known => known with { Volumes = [.. known.Volumes.Select(v => v.Name == name ? change(v) : v)] });

    private void Save(Func<LocalState, LocalState> change)
    {
        lock (stateLock)
        {
            LocalState next = change(state);
            next.Save(layout);
            state = next;
        }
    }

    private async Task<ControlReply> AnswerAsync(ControlRequest request, CancellationToken token)
    {
        if (request.Verb is not ("status" or "vm-status" or "vm-find") && time.GetUtcNow() - request.SentAt > VolumeIntent.RequestLifetime)
        {
            return new(false, $"a request of {request.SentAt:u} expired before the control loop read it. Check the status, then repeat it");
        }

        if (request.Verb.StartsWith("vm-", StringComparison.Ordinal))
        {
            return AnswerForVm(request);
        }

        if (request.Snapshot is { } snapshot)
        {
            return await snapshots.AnswerAsync(snapshot, token);
        }

        if (request.Verb == "status")
        {
            IEnumerable<VolumeLoop> selected = request.Volume is null ? loops.Values : loops.Values.Where(d => d.Name == request.Volume);
            return new ControlReply(true, "")
            {
                Volumes = [.. selected.Select(d => new VolumeReport(d.Latest, d.Events.Latest) { Snapshots = snapshots.SummaryOf(d) })],
            };
        }

        if (Find(loops, "volume", request.Volume, out string fault) is not { } loop)
        {
            return new ControlReply(false, fault);
        }

        string? notice = null;
        if (request is { Verb: "checkpoint", KeepsSpec: false } && CheckpointsOnRequest.AreOff(loop.Latest))
        {
            if (TryTurnOnCheckpoints(loop) is { } obstacle)
            {
                return new ControlReply(false, obstacle);
            }

            notice = CheckpointsOnRequest.Notice(loop.Name);
        }

        Task<SettledRequest> RequestAsync(RequestVerb verb, Func<VolumeIntent, ReplicatedVolumeStatus, VolumeIntent> change) =>
            loop.RequestAsync(verb, (intent, status) => change(intent, status) with { RequestedAt = request.SentAt }, token);

        SettledRequest? outcome = request.Verb switch
        {
            "checkpoint" => await RequestAsync(RequestVerb.Checkpoint, (intent, _) => intent with { Checkpoint = true }),
            "failover" => await RequestAsync(RequestVerb.Failover,
                (intent, status) => intent with { Failover = (request.Failover ?? new FailoverRequest(0)) with { OfTerm = status.Term } }),
            "switchover" => await RequestAsync(RequestVerb.Switchover,
                (intent, status) => intent with { SwitchOverTo = request.To ?? status.CurrentSecondary }),
            "resync" => await RequestAsync(RequestVerb.Resync, (intent, _) => intent with { Resync = request.To ?? "" }),
            "verify" => await RequestAsync(RequestVerb.Verify, (intent, _) => intent with { Verify = request.Id ?? "" }),
            _ => null,
        };
        return outcome is null
            ? new ControlReply(false, $"unknown request '{request.Verb}'")
            : new ControlReply(outcome.Done, outcome.Message) { Notice = notice, Volumes = [new(loop.Latest, loop.Events.Latest)] };
    }

    /// <returns>The reason for a failure, or null.</returns>
    private string? TryTurnOnCheckpoints(VolumeLoop loop)
    {
        if (CheckpointsOnRequest.Obstacle(loop.Latest, state.Vms.Select(vm => vm.Manifest)) is { } obstacle)
        {
            return obstacle;
        }

        try
        {
            Save(loop.Name, volume => volume with { Manifest = CheckpointsOnRequest.TurnOn(volume.Manifest) });
            loop.ChangeManifest(CheckpointsOnRequest.TurnOn);
            return null;
        }
        catch (IOException e)
        {
            return $"the spec could not be saved: {e.Message}";
        }
    }

    private ControlReply AnswerForVm(ControlRequest request)
    {
        if (request is { Verb: "vm-status", Volume: null })
        {
            return new(true, "") { Vms = [.. vmLoops.Values.Select(each => each.Latest)] };
        }

        if (Find(vmLoops, "VM", request.Volume, out string fault) is not { } loop)
        {
            return new(false, fault);
        }

        if (request.Verb is "vm-start" or "vm-stop")
        {
            (string? uid, bool runs) = (loop.Latest.Metadata.Uid, request.Verb == "vm-start");
            LocalVm Changed(LocalVm vm) => vm.With(runs, request.Annotations);
            Save(known => known with { Vms = [.. known.Vms.Select(vm => vm.Uid == uid ? Changed(vm) : vm)] });
            loop.Change(Changed);
        }

        if (request.VmRequest is { } wanted)
        {
            loop.Request(wanted);
        }

        return new(true, "") { Vms = [loop.Latest] };
    }

    private static T? Find<T>(Dictionary<string, T> all, string kind, string? name, out string fault)
        where T : class
    {
        string known = all.Count == 0 ? "none" : string.Join(", ", all.Keys);
        fault = name is null ? $"which {kind}? There are: {known}" : $"no {kind} '{name}'. There are: {known}";
        return name is null
            ? all.Count == 1 ? all.Values.Single() : null
            : all.GetValueOrDefault(name);
    }

    private async Task KeepAgentsAsync(CancellationToken token)
    {
        while (true)
        {
            await Task.Delay(AgentCheck, time, token);
            foreach (LocalAgent agent in state.RestartAgents ? state.Agents : [])
            {
                RestartIfExited(new AgentProcess(layout, agent));
            }
        }
    }

    private void RestartIfExited(AgentProcess process)
    {
        try
        {
            if (process.Pid is null)
            {
                log.TryWriteLine($"{time.GetUtcNow():O} the agent of {process.Node} has exited. Restarting it");
                process.Start(ProgramPath.Agent(), state);
            }
        }
        catch (IOException e)
        {
            log.TryWriteLine($"{time.GetUtcNow():O} the agent of {process.Node} could not be restarted: {e.Message}");
        }
    }
}
