using Colo.Contracts;
using Colo.Control;

namespace Colo.Cli.Installation.Local;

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
    private readonly TaskCompletionSource observed = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private LocalVolume volume;
    private VolumeRecord? lastRecord;
    private Pending? pending;
    private bool needsSave;

    public VolumeLoop(
        LocalLayout layout, LocalVolume volume, IAgents agents, Action<VolumeIntent> saveIntent, TimeProvider time, TextWriter log)
    {
        this.layout = layout;
        this.saveIntent = saveIntent;
        this.time = time;
        this.volume = volume;
        ReconcilerOptions options = new() { Arbiter = ArbiterLocation.InDirectory(layout.Records) };
        reconciler = new VolumeReconciler(volume.Uid, agents, layout.RecordOf(volume.Uid), options, time);
        Events = new VolumeEvents(volume.Name, time, log);
        Latest = Describe(new ReplicatedVolumeStatus { Phase = VolumePhase.Pending, Message = "not reconciled yet" });
    }

    private sealed record Pending(RequestVerb Verb, TaskCompletionSource<SettledRequest> Answer);

    public string Name => volume.Name;

    /// <summary>The volume that spec.source names, if any.</summary>
    public SourceVolume? Source { get; init; }

    /// <summary>Looks up spec.source.snapshot.</summary>
    public Func<ReplicatedVolume, CancellationToken, Task<SourceSnapshot>>? FindSnapshot { get; init; }

    /// <summary>Returns <see cref="VolumeContext.RevertAwaits"/> for this round of the fill.</summary>
    public Func<VolumeFill, string?>? AwaitedByRevert { get; init; }

    /// <inheritdoc cref="VolumeContext.Vm"/>
    public string? Vm { get; init; }

    /// <summary>Stores <see cref="LocalVolume.Holders"/>.</summary>
    public required Action<IReadOnlyList<string>> SaveHolders { get; init; }

    /// <summary>The factor of the pauses while nothing happens. It keeps the polls of many volumes from filling a core.</summary>
    public double Slowdown { get; init; } = 1;

    public VolumeEvents Events { get; }

    public ReplicatedVolume Latest { get; private set; }

    public async Task RunAsync(CancellationToken token)
    {
        while (!token.IsCancellationRequested)
        {
            bool worked = false;
            try
            {
                worked = (await ReconcileAsync(token)).Worked;
            }
            catch (IOException e)
            {
                Events.Add(new("ReconcileFailed", e.Message, IsWarning: true));
            }

            if (!worked)
            {
                await wake.WaitAsync(PauseNow(), token);
            }
        }
    }

    /// <summary>Waits until the status and the record have been read once.</summary>
    public async Task<VolumeLoop> ObservedAsync(CancellationToken token)
    {
        await observed.Task.WaitAsync(token);
        return this;
    }

    /// <summary>Sets the intent of one request and waits for its outcome.</summary>
    /// <remarks>A forced failover replaces a pending request. Any failover replaces one that has already changed the record.</remarks>
    public async Task<SettledRequest> RequestAsync(VolumeRequest request, DateTimeOffset? madeAt, CancellationToken token)
    {
        RequestVerb verb = request.Kind;
        TaskCompletionSource<SettledRequest> answer = new(TaskCreationOptions.RunContinuationsAsynchronously);
        await ObservedAsync(token);
        lock (requestLock)
        {
            // The new time must not renew a request that a killed loop left behind.
            VolumeIntent started = volume.Intent.OnlyStarted(lastRecord);
            if (started.Failover is not null && verb != RequestVerb.Failover)
            {
                return new(verb, false, $"a failover of {Name} is in progress");
            }

            VolumeIntent next = request.AddTo(started) with { RequestedAt = madeAt ?? time.GetUtcNow() };
            bool isForced = verb == RequestVerb.Failover && next.Failover is { AcceptDataLoss: true };
            bool isRetry = verb == RequestVerb.Failover && (started.Failover is not null || started.SwitchOverTo is not null);
            if (pending is not null && !isForced && !isRetry)
            {
                return new(verb, false, $"a {pending.Verb.ToString().ToLowerInvariant()} of {Name} is in progress");
            }

            if (TrySave(next) is { } fault)
            {
                return new(verb, false, $"the request could not be saved: {fault}");
            }

            pending?.Answer.TrySetResult(new(pending.Verb, false, $"a {(isForced ? "forced" : "later")} failover replaced this request"));
            pending = new Pending(verb, answer);
            volume = volume with { Intent = next };
        }

        wake.Release();
        return await answer.Task.WaitAsync(token);
    }

    /// <summary>The next reconcile uses the changed manifest. The caller saves it.</summary>
    public void ChangeManifest(Func<ReplicatedVolume, ReplicatedVolume> change)
    {
        lock (requestLock)
        {
            volume = volume with { Manifest = change(volume.Manifest) };
        }

        wake.Release();
    }

    /// <summary>Observes, plans and executes like the operator's VolumeWorker. A local volume has no finalizers.</summary>
    internal async Task<VolumeOutcome> ReconcileAsync(CancellationToken token)
    {
        RetrySave();

        // Read the intent first, so that a request is never planned with a spec from before it.
        VolumeIntent intent = volume.Intent;
        ReconcileRequest request = new(Describe(Latest.Status!), intent)
        {
            GuestSocket = layout.GuestSocket(Name), SourceVolume = Source, Vm = Vm, Holders = volume.Holders ?? [],
        };
        VolumeObservation seen = await reconciler.ObserveAsync(request, token);
        ChangeHolders(known => known.Union(seen.Replicas.Where(r => r.Serves || r.Connected).Select(r => r.Node)));
        request = request with { Intent = DropExpired(request.Intent, seen.Record) };
        if (request.Volume.Spec.Source.Snapshot is not null && seen.Record is null or { AwaitsFill: true } && FindSnapshot is not null)
        {
            request = request with { SourceSnapshot = await FindSnapshot(request.Volume, token) };
        }

        if (seen.Record is { AwaitsRevert: true, Fill: { } revert })
        {
            request = request with { RevertAwaits = AwaitedByRevert?.Invoke(revert) };
        }

        ReconcileDecision decision = await reconciler.PlanAsync(request, seen, token);

        Publish(decision.Status, decision.Seen, [decision.StateEvent]);
        Settle(request.Intent, decision.Settled);
        observed.TrySetResult();

        VolumeOutcome outcome = await reconciler.ExecuteAsync(request, decision, token);

        ChangeHolders(known => known.Except(outcome.Deleted.Where(node => outcome.Seen.Record?.ReplicatesTo(node) != true)));
        Publish(outcome.Status, outcome.Seen, outcome.Events);
        Settle(request.Intent, outcome.Settled);
        return outcome;
    }

    /// <summary>A longer pause delays a failover by at most half of its timeout.</summary>
    private TimeSpan PauseNow()
    {
        ReplicatedVolumeSpec spec = Latest.Spec;
        bool rests = Latest.Status is { Phase: VolumePhase.Protected } && pending is null && spec.EffectiveCheckpointInterval is null;
        double longest = Math.Max(spec.Failover.HeartbeatTimeout.Value / 2 / Pause, 1);
        return rests ? Pause * Math.Min(Slowdown, longest) : Pause;
    }

    private void ChangeHolders(Func<IReadOnlyList<string>, IEnumerable<string>> change)
    {
        lock (requestLock)
        {
            IReadOnlyList<string> known = volume.Holders ?? [];
            string[] holders = [.. change(known)];
            try
            {
                if (holders.Length != known.Count)
                {
                    SaveHolders(holders);
                    volume = volume with { Holders = holders };
                }
            }
            catch (IOException e)
            {
                Events.Add(new("SaveFailed", e.Message, IsWarning: true)); // the next reconcile retries
            }
        }
    }

    /// <param name="read">The intent that the reconcile read before it observed the volume. A newer one stays pending.</param>
    private VolumeIntent DropExpired(VolumeIntent read, VolumeRecord? record)
    {
        lock (requestLock)
        {
            lastRecord = record;
            VolumeIntent rest = read.WithoutExpired(time.GetUtcNow(), record);
            if (rest != read && volume.Intent == read)
            {
                string message = $"a request of {read.RequestedAt:u} expired before it could start";
                SetIntent(rest);
                Events.Add(new("RequestExpired", message, IsWarning: true));
                pending?.Answer.TrySetResult(new(pending.Verb, false, $"{message}: {Latest.Status!.Message}"));
                pending = null;
            }

            return rest;
        }
    }

    private void Publish(ReplicatedVolumeStatus status, VolumeObservation seen, IEnumerable<VolumeEvent> events)
    {
        events = [.. events, .. DataDamage.EventsBetween(Latest.Status!, status)];
        Latest = Describe(status);
        if (seen.Record is { } record && seen.StatusOf(record.Primary) is { Role: Role.Primary } primary
            && VolumeStatusBuilder.GuestOf(primary) is { } guest)
        {
            try
            {
                GuestLink.Point(layout.GuestSocket(Name), guest.Socket);
            }
            catch (IOException e)
            {
                Events.Add(new("GuestLinkFailed", e.Message, IsWarning: true)); // the next reconcile retries
            }
        }

        foreach (VolumeEvent happened in events)
        {
            Events.Add(happened);
        }
    }

    /// <param name="reconciled">The intent that the reconcile read. Newer requests stay pending.</param>
    private void Settle(VolumeIntent reconciled, IEnumerable<SettledRequest> settled)
    {
        lock (requestLock)
        {
            foreach (SettledRequest request in settled)
            {
                (object? asked, VolumeIntent rest) = Split(volume.Intent, request.Verb);
                if (asked is null || !asked.Equals(Split(reconciled, request.Verb).Asked))
                {
                    continue;
                }

                SetIntent(rest);
                if (pending?.Verb == request.Verb)
                {
                    pending.Answer.TrySetResult(request);
                    pending = null;
                }
            }
        }
    }

    /// <returns>Asked is null if the intent has no such request.</returns>
    private static (object? Asked, VolumeIntent Others) Split(VolumeIntent intent, RequestVerb verb) => verb switch
    {
        RequestVerb.Switchover => (intent.SwitchOverTo, intent with { SwitchOverTo = null }),
        RequestVerb.Failover => (intent.Failover, intent with { Failover = null }),
        RequestVerb.Verify => (intent.Verify, intent with { Verify = null }),
        RequestVerb.Resync => (intent.Resync, intent with { Resync = null }),
        _ => (intent.Checkpoint ? true : null, intent with { Checkpoint = false }),
    };

    /// <summary>For a request that has ended. It must not run again, even if the save fails. The caller holds the lock.</summary>
    private void SetIntent(VolumeIntent intent)
    {
        volume = volume with { Intent = intent };
        TrySave(intent);
    }

    private void RetrySave()
    {
        lock (requestLock)
        {
            if (needsSave)
            {
                TrySave(volume.Intent);
            }
        }
    }

    /// <returns>The error, or null. After an error, the file may hold the old or the new intent.</returns>
    private string? TrySave(VolumeIntent intent)
    {
        try
        {
            saveIntent(intent);
            needsSave = false;
            return null;
        }
        catch (IOException e)
        {
            needsSave = true;
            Events.Add(new("SaveFailed", e.Message, IsWarning: true));
            return e.Message;
        }
    }

    private ReplicatedVolume Describe(ReplicatedVolumeStatus status) => volume.Manifest with
    {
        Metadata = volume.Manifest.Metadata with { Uid = volume.Uid },
        Status = status,
    };
}
