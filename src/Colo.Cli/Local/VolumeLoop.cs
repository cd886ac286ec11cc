using Colo.Contracts;
using Colo.Control;

namespace Colo.Cli.Local;

/// <summary>What a request to the control loop came to.</summary>
public sealed record RequestOutcome(bool Done, string Message);

/// <summary>
/// Runs the rounds of one volume of this machine, one after the other. Requests change its intent and wait for what a round makes of
/// them; the intent is saved before anything is done about it.
/// </summary>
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

    public VolumeLoop(LocalLayout layout, LocalVolume volume, IAgents agents, Action<VolumeIntent> saveIntent, TimeProvider time, TextWriter log)
    {
        this.layout = layout;
        this.saveIntent = saveIntent;
        this.time = time;

        // Of a loop that was killed. Nobody waits for the outcome any more.
        this.volume = volume with { Intent = volume.Intent.WithoutExpired(time.GetUtcNow()) };
        ReconcilerOptions options = new() { Arbiter = ArbiterPlace.InDirectory(layout.Records) };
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

    /// <summary>As of the latest round.</summary>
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
        if (seen.Record is { } record && seen.StatusOf(record.Primary) is { Role: Role.Primary } primary && VolumeStatusBuilder.GuestOf(primary) is { } guest)
        {
            GuestLink.Point(layout.GuestSocket(Name), guest.Socket);
        }

        foreach (ReconcileEvent happened in events)
        {
            Events.Add(happened.Kind, happened.Message);
        }
    }

    /// <param name="judged">The intent that was judged: a request that came in since is not settled by it.</param>
    private void Settle(VolumeIntent judged, IEnumerable<SettledRequest> settled)
    {
        lock (requestLock)
        {
            foreach (SettledRequest request in settled.Where(r => r.Verb switch
            {
                RequestVerb.Switchover => judged.SwitchOverTo is not null && volume.Intent.SwitchOverTo == judged.SwitchOverTo,
                RequestVerb.Failover => judged.Failover is not null && volume.Intent.Failover == judged.Failover,
                RequestVerb.Checkpoint => judged.Checkpoint && volume.Intent.Checkpoint,
                RequestVerb.Verify => judged.Verify is not null && volume.Intent.Verify == judged.Verify,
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
