using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Control;
using Grpc.Core;

namespace Colo.Cli.Installation.Local;

/// <summary>
/// The local control plane: one loop per volume and VM, the request server, and the optional restart of agents. It may be killed at any
/// time, because its state is in state.json, the records and the agents.
/// </summary>
public sealed class ControlLoop : IDisposable
{
    private const double VolumesAtFullRate = 10;

    private static readonly TimeSpan AgentCheck = TimeSpan.FromSeconds(1);

    private readonly LocalLayout layout;
    private readonly TextWriter log;
    private readonly TimeProvider time = TimeProvider.System;
    private readonly LocalAgents agents;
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
        agents = new(layout, state);
        polled = agents.Polled();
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
            await Task.WhenAll([server, keeper, .. running]).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    public void Dispose() => agents.Dispose();

    private void StartLoops(CancellationToken token)
    {
        foreach (LocalVolume volume in state.Volumes.Where(v => !loops.ContainsKey(v.Name)))
        {
            VolumeLoop loop = new(layout, volume, polled, intent => Save(volume.Name, v => v with { Intent = intent }), time, log)
            {
                Slowdown = Math.Max(state.Volumes.Count / VolumesAtFullRate, 1),
                Source = state.SourceOf(volume.Manifest),
                Vm = state.Vms.Select(vm => vm.Manifest)
                    .FirstOrDefault(vm => vm.VolumeNames().Contains(volume.Name, StringComparer.Ordinal))?.Metadata.Name,
                SaveHolders = holders => Save(volume.Name, v => v with { Holders = holders }),
                FindSnapshot = snapshots.FindSourceAsync,
                AwaitedByRevert = fill => snapshots.AwaitedByRevert(volume.Uid, fill),
            };
            loops.Add(volume.Name, loop);
            snapshots.Add(loop, [.. state.Nodes]);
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

    private async Task<ControlReply> AnswerAsync(ControlRequest request, CancellationToken token) => request.Verb switch
    {
        ControlVerb.ListVolumes => Report(loops.Values.Where(loop => request.Name is null || loop.Name == request.Name)),
        ControlVerb.GetVolume => Report([await Find(loops, "volume", request.Name).ObservedAsync(token)]),
        ControlVerb.PatchVolume => Patch(Find(loops, "volume", request.Name), request.Patch ?? []),
        ControlVerb.Request => new() { Outcome = await SubmitAsync(Find(loops, "volume", request.Name), request, token) },
        ControlVerb.ListVms => new() { Vms = [.. vmLoops.Values.Select(loop => loop.Latest)] },
        ControlVerb.GetVm => Report(Find(vmLoops, "VM", request.Name)),
        ControlVerb.PatchVm => Patch(Find(vmLoops, "VM", request.Name), request.Patch ?? []),
        _ => new() { Snapshots = await snapshots.AnswerAsync(request.Snapshots!, token) },
    };

    private static ControlReply Report(VmLoop loop) => new() { Vms = [loop.Latest], VmEvents = loop.Events };

    private ControlReply Report(IEnumerable<VolumeLoop> selected) => new()
    {
        Volumes = [.. selected.Select(loop => new VolumeReport(loop.Latest, loop.Events.Latest) { Snapshots = snapshots.SummaryOf(loop) })],
    };

    private async Task<RequestStatus> SubmitAsync(VolumeLoop loop, ControlRequest call, CancellationToken token)
    {
        Task<SettledRequest> pending = loop.RequestAsync(call.Request!, call.SentAt, token);
        SettledRequest? ended = call.Waits || pending.IsCompleted ? await pending : null;
        return new()
        {
            Verb = call.Request!.Verb,
            Outcome = ended is null ? RequestOutcome.Accepted : ended.Done ? RequestOutcome.Fulfilled : RequestOutcome.Failed,
            Message = ended?.Message ?? "",
            Time = time.GetUtcNow(),
        };
    }

    private ControlReply Patch(VolumeLoop loop, JsonObject patch)
    {
        Save(loop.Name, Patched);
        loop.ChangeManifest(before => MergePatch.Apply(before, patch));
        return Report([loop]);

        LocalVolume Patched(LocalVolume before)
        {
            ReplicatedVolume after = MergePatch.Apply(before.Manifest, patch);
            string? fault = VolumeRules.All.Where(rule => rule.Holds(before.Manifest.Spec) && !rule.Holds(after.Spec))
                .Select(rule => $"{rule.Path} {rule.Message}")
                .Concat(before.RulesAgainst(after.Spec, layout).Select(rule => $"{rule.Path} {rule.Message}"))
                .FirstOrDefault();
            return fault is null ? before.With(after) : throw new CommandException(ExitCode.Failed, $"{loop.Name}: spec.{fault}");
        }
    }

    /// <summary>A request is not stored, so it does not survive the loop. A failover that has begun does.</summary>
    private ControlReply Patch(VmLoop loop, JsonObject patch)
    {
        VmRequest? request = VmRequestAnnotation.TakeFrom(patch);
        lock (stateLock)
        {
            LocalVm before = state.Vms.Single(vm => vm.Uid == loop.Latest.Metadata.Uid), after = before.Patched(patch, state.Vms);
            if (VolumeDocument.ToJson(after) != VolumeDocument.ToJson(before))
            {
                Save(known => known with { Vms = [.. known.Vms.Select(vm => vm.Uid == after.Uid ? after : vm)] });
            }

            loop.Change(after, request);
            return new() { Vms = [loop.Latest] };
        }
    }

    private static T Find<T>(Dictionary<string, T> all, string kind, string? name)
        where T : class => (name is null ? all.Count == 1 ? all.Values.Single() : null : all.GetValueOrDefault(name))
        ?? throw LocalInstallation.Missing(kind, name, all.Keys);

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
