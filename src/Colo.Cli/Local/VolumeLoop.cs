using Colo.Contracts;
using Colo.Control;

namespace Colo.Cli.Local;

public sealed record RequestOutcome(bool Done, string Message);

/// <summary>Reconciles one local volume in a loop. A request is saved in the intent before any action runs for it.</summary>
public sealed class VolumeLoop
{
    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(200);

    private readonly LocalLayout layout;
    private readonly VolumeReconciler reconciler;
    private readonly Action<VolumeIntent> saveIntent;
    private readonly SemaphoreSlim wake = new(0);
    private readonly Lock requestLock = new();
    private readonly TimeProvider time;
    private LocalVolume volume;
    private Pending? pending;

    public VolumeLoop(
        LocalLayout layout, LocalVolume volume, IAgents agents, Action<VolumeIntent> saveIntent, TimeProvider time, TextWriter log)
    {
        this.layout = layout;
        this.saveIntent = saveIntent;
        this.time = time;

        // Drop expired requests that a killed loop left behind.
        this.volume = volume with { Intent = volume.Intent.WithoutExpired(time.GetUtcNow()) };
        ReconcilerOptions options = new() { Arbiter = ArbiterLocation.InDirectory(layout.Records) };
        reconciler = new VolumeReconciler(volume.Uid, agents, new VolumeRecordFile(layout.Records, volume.Uid), options, time);
        Events = new VolumeEvents(volume.Name, time, log);
        if (this.volume.Intent != volume.Intent)
        {
            saveIntent(this.volume.Intent);
            Events.Add("RequestExpired", $"a request of {volume.Intent.RequestedAt:O} expired before it could start");
        }

        Latest = Describe(new ReplicatedVolumeStatus { Phase = VolumePhase.Pending, Message = "not reconciled yet" });
    }

    private sealed record Pending(RequestVerb Verb, TaskCompletionSource<RequestOutcome> Answer);

    public string Name => volume.Name;

    public VolumeEvents Events { get; }

    public ReplicatedVolume Latest { get; private set; }

    public async Task RunAsync(CancellationToken token)
    {
        while (!token.IsCancellationRequested)
        {
            VolumeOutcome outcome = await ReconcileAsync(token);
            if (!outcome.Worked)
            {
                await wake.WaitAsync(Pause, token);
            }
        }
    }

    /// <summary>Sets the intent of one request and waits for its outcome. One request at a time.</summary>
    public async Task<RequestOutcome> AskAsync(
        RequestVerb verb, Func<VolumeIntent, ReplicatedVolumeStatus, VolumeIntent> change, CancellationToken token)
    {
        TaskCompletionSource<RequestOutcome> answer = new(TaskCreationOptions.RunContinuationsAsynchronously);
        lock (requestLock)
        {
            if (pending is not null)
            {
                return new RequestOutcome(false, $"a {pending.Verb.ToString().ToLowerInvariant()} of {Name} is in progress");
            }

            pending = new Pending(verb, answer);
            SetIntent(change(volume.Intent, Latest.Status!) with { RequestedAt = time.GetUtcNow() });
        }

        wake.Release();
        return await answer.Task.WaitAsync(token);
    }

    /// <summary>The same steps as in the operator's VolumeWorker. A local volume has no finalizers.</summary>
    private async Task<VolumeOutcome> ReconcileAsync(CancellationToken token)
    {
        ReconcileRequest request = new(Latest, volume.Intent) { GuestSocket = layout.GuestSocket(Name) };
        VolumeObservation seen = await reconciler.ObserveAsync(request, token);
        ReconcileDecision decision = await reconciler.PlanAsync(request, seen, token);

        Publish(decision.Status, decision.Seen, [decision.StateEvent]);
        Settle(request.Intent, decision.Settled);

        VolumeOutcome outcome = await reconciler.ExecuteAsync(request, decision, token);

        Publish(outcome.Status, outcome.Seen, outcome.Events);
        Settle(request.Intent, outcome.Settled);
        return outcome;
    }

    private void Publish(ReplicatedVolumeStatus status, VolumeObservation seen, IEnumerable<ReconcileEvent> events)
    {
        Latest = Describe(status);
        if (seen.Record is { } record && seen.StatusOf(record.Primary) is { Role: Role.Primary } primary
            && VolumeStatusBuilder.GuestOf(primary) is { } guest)
        {
            GuestLink.Point(layout.GuestSocket(Name), guest.Socket);
        }

        foreach (ReconcileEvent happened in events)
        {
            Events.Add(happened.Kind, happened.Message);
        }
    }

    /// <param name="reconciled">The intent that the reconcile read. Newer requests stay pending.</param>
    private void Settle(VolumeIntent reconciled, IEnumerable<SettledRequest> settled)
    {
        lock (requestLock)
        {
            foreach (SettledRequest request in settled.Where(r => r.Verb switch
            {
                RequestVerb.Switchover => reconciled.SwitchOverTo is not null && volume.Intent.SwitchOverTo == reconciled.SwitchOverTo,
                RequestVerb.Failover => reconciled.Failover is not null && volume.Intent.Failover == reconciled.Failover,
                RequestVerb.Checkpoint => reconciled.Checkpoint && volume.Intent.Checkpoint,
                RequestVerb.Verify => reconciled.Verify is not null && volume.Intent.Verify == reconciled.Verify,
                _ => false,
            }))
            {
                SetIntent(request.Verb switch
                {
                    RequestVerb.Switchover => volume.Intent with { SwitchOverTo = null },
                    RequestVerb.Failover => volume.Intent with { Failover = null },
                    RequestVerb.Verify => volume.Intent with { Verify = null },
                    _ => volume.Intent with { Checkpoint = false },
                });
                if (pending?.Verb == request.Verb)
                {
                    pending.Answer.TrySetResult(new RequestOutcome(request.Done, request.Message));
                    pending = null;
                }
            }
        }
    }

    private void SetIntent(VolumeIntent intent)
    {
        lock (requestLock)
        {
            volume = volume with { Intent = intent };
            saveIntent(intent);
        }
    }

    private ReplicatedVolume Describe(ReplicatedVolumeStatus status) => volume.Manifest with
    {
        Metadata = volume.Manifest.Metadata with { Uid = volume.Uid },
        Status = status,
    };
}
