using System.Collections.Concurrent;
using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Backups;
using Colo.Operator.Cluster;
using Colo.Operator.Snapshots;
using Colo.Operator.Vms;
using k8s;

namespace Colo.Operator.Standbys;

/// <summary>Runs the Standbys. A pass takes one step for each VM and group of claims, and writes the status.</summary>
internal sealed class StandbyController(
    IKubernetes api,
    StandbyWatch watch,
    ClusterWatch cluster,
    SnapshotWatch snapshots,
    BackupTargets targets,
    StandbySources sources,
    UnitObserver observer,
    UnitExecutor executor,
    RequestCheck requests,
    TimeProvider time,
    VmWatch? vms = null) : IControllerSource, IReconciler
{
    private const int UnitsAtATime = 8;
    private static readonly TimeSpan BusyRecheck = TimeSpan.FromMilliseconds(500), FailureRecheck = TimeSpan.FromSeconds(2);

    private readonly ResourceClient<Standby> client = new(api, StandbyWatch.Type, time);
    private readonly StatusWriter<Standby> statuses =
        new(api, StandbyWatch.Type, new() { ForeignFields = new HashSet<string> { "drill" } }, time);
    private readonly ConcurrentDictionary<ObjectKey, StandbySession> sessions = new();
    private WorkQueue? queue;

    public IEnumerable<ControllerDefinition> DefineControllers() =>
        [new("standby", this) { Watches = [WatchAsync], Synced = observer.Synced, Retries = new() { MaxDelay = FailureRecheck } }];

    public async ValueTask<ReconcileResult> ReconcileAsync(ObjectKey key, CancellationToken token)
    {
        // The status says how far a request is, so an outdated cache would repeat a step.
        if (await client.FindAsync(key, token) is not { IsBeingDeleted: false } found)
        {
            sessions.TryRemove(key, out _);
            return ReconcileResult.Done;
        }

        Standby standby = found.Value;
        StandbyAnswer? stored = standby.Status?.Request;
        StandbyAnswer? answer = found.Metadata.Annotation(StandbyRequest.Annotation) is { } text && Printable.Of(text, 100) is var shown
            && shown != stored?.Request ? requests.Receive(shown) : stored;
        StandbySession session = sessions.GetOrAdd(key, _ => new(time, () => queue?.Add(key)));
        bool isOpen = answer?.Step is StandbyStep.Checking or StandbyStep.Running;
        if (session.Outdate($"{found.Uid} {found.Metadata.Generation} {(isOpen ? $"{answer!.Request} {answer.Step}" : "")}") && isOpen)
        {
            sources.ForgetFailures();
        }

        session.Poll(() => ListAsync(standby.Spec));
        List<Unit> all = observer.Observe(standby, session.Listing);
        int count = 0;
        Unit[] units = await Task.WhenAll(all.Where(unit => (count += unit.Workloads.Count) <= StandbyReport.MaxWorkloads).ToList()
            .Select(unit => observer.AddSurroundingsAsync(standby.Spec, unit, session.RememberAsync, token)));

        // A request acts only when the status holds its acceptance.
        StandbyAnswer? running = answer is { Step: StandbyStep.Running } ? answer : null;
        UnitPlan[] plans = [.. units.Select(unit => new UnitPlanner(unit, ContextOf(standby, unit, units, running, session)).Plan())];
        if (answer is { Step: StandbyStep.Checking })
        {
            answer = await requests.CheckAsync(standby, answer, units, session, token);
        }
        else
        {
            await ExecuteAsync(standby, units, plans, token);
            await (isOpen || session.AwaitedListing() is not null
                ? Task.CompletedTask : requests.WithdrawUnusedAsync(standby, units, token));
            answer = running is null ? answer : Progress(running, units, plans, session);
        }

        // Before the listing, the status would hide the workloads that are only in the target, or show old ones for a new spec.
        if (session.IsListed || standby.Status is null || answer != stored)
        {
            StandbyStatus status = session.IsListed || running is not null || standby.Status is null
                ? StandbyReport.Of(standby.Spec, [.. units.Zip(plans)], count, session, time.GetUtcNow())
                : standby.Status;
            await statuses.WriteAsync(found, status with { Request = answer }, token);
        }

        return ReconcileResult.After(
            answer?.Step != stored?.Step ? TimeSpan.FromMilliseconds(1)
            : isOpen || plans.Any(plan => plan is { Step: not null, Reason: null }) ? BusyRecheck
            : FailureRecheck);
    }

    /// <summary>VMs start in the order of spec.startOrder, and stop in the opposite one.</summary>
    private static UnitContext ContextOf(Standby standby, Unit unit, Unit[] units, StandbyAnswer? running, StandbySession session)
    {
        if (TermOf(running, unit) is not { } term)
        {
            return new(standby);
        }

        StandbyRequest request = StandbyRequest.Parse(running!.Request)!;
        IEnumerable<ProtectedVirtualMachine> awaited =
            from other in units
            let vm = other.Vm
            where unit.Vm is not null && vm is not null && other.Key.Namespace == unit.Key.Namespace && TermOf(running, other) is not null
            where request.Promotes
                ? RankOf(vm) < RankOf(unit.Vm!) && vm.Holder() is not null
                : RankOf(vm) > RankOf(unit.Vm!) && vm.Value.Status?.Record.Primary is not null
            select vm.Value;
        return new(standby)
        {
            Request = request,
            Promotion = Promotion.Parse(term),
            AwaitedListing = session.AwaitedListing(),
            AwaitedVm = awaited.FirstOrDefault()?.Metadata.Name,
        };

        static int RankOf(Resource<ProtectedVirtualMachine> vm) => vm.Value.Spec.StartOrder ?? int.MaxValue;
    }

    private static string? TermOf(StandbyAnswer? running, Unit unit) =>
        unit.Workloads.Select(key => running?.Workloads?.GetValueOrDefault($"{key}")).FirstOrDefault(term => term is not null);

    private static StandbyAnswer Progress(StandbyAnswer running, Unit[] units, UnitPlan[] plans, StandbySession session)
    {
        (Unit Unit, UnitPlan Plan)[] open =
            [.. units.Zip(plans).Where(one => TermOf(running, one.First) is not null && !one.Second.IsDone)];
        bool promotes = StandbyRequest.Parse(running.Request)!.Promotes;
        return open.OrderByDescending(one => one.Plan.Reason is not null).FirstOrDefault() is ({ } unit, { } plan)
            ? running with { Message = $"{unit.Key}: {plan.Message}" + (open.Length > 1 ? $" (and {open.Length - 1} more)" : "") }
            : !promotes && session.AwaitedListing() is { } awaited ? running with { Message = awaited }
            : running with
            {
                Step = StandbyStep.Done,
                Message = $"VMs and claims that were {(promotes ? "promoted" : "demoted")}: {running.Workloads!.Count}",
                Workloads = null,
            };
    }

    private Task ExecuteAsync(Standby standby, Unit[] units, UnitPlan[] plans, CancellationToken token) => Parallel.ForAsync(
        0, units.Length, new ParallelOptions { MaxDegreeOfParallelism = UnitsAtATime, CancellationToken = token }, async (i, cancel) =>
        {
            if (await executor.RunAsync(standby, units[i], plans[i], cancel) is { } failure)
            {
                plans[i] = plans[i] with { Reason = failure.Reason, Message = failure.Message };
            }
        });

    /// <summary>The backups of all claims are below the operator's namespace.</summary>
    private async Task<ListBackupsReply> ListAsync(StandbySpec spec)
    {
        if (targets.Find(spec.Target) is not { } target)
        {
            return new() { Failure = targets.Unknown(spec.Target) };
        }

        ListBackupsReply all = new();
        foreach (string prefix in spec.Namespaces.Count == 0
            ? [""] : spec.Namespaces.Append(watch.Namespace).Distinct(StringComparer.Ordinal))
        {
            all.MergeFrom(all.Failure is null ? await target.ListAsync(prefix, CancellationToken.None, follows: true) : null);
        }

        return all;
    }

    private async Task WatchAsync(WorkQueue own, CancellationToken token)
    {
        queue = own;
        watch.Informer.Changed += OnStandby;
        cluster.VolumeChanged += OnVolume;
        snapshots.Changed += OnSnapshot;
        vms?.VmChanged += OnVm;
        using Subscription subscription = new(() =>
        {
            watch.Informer.Changed -= OnStandby;
            cluster.VolumeChanged -= OnVolume;
            snapshots.Changed -= OnSnapshot;
            vms?.VmChanged -= OnVm;
        });
        await watch.RunAsync(token);

        void OnStandby(ResourceChange<Standby> change) =>
            own.AddAll(Differs(change, one => (one.Metadata.Generation, one.Metadata.Annotation(StandbyRequest.Annotation)))
                ? [change.Key] : []);

        void OnVolume(ResourceChange<ReplicatedVolume> change) =>
            Notice(change, one => (one.Holder(), one.Round(), one.Value.Status?.RecordFill?.State, one.Value.Status?.Phase));

        void OnSnapshot(ResourceChange<ReplicatedVolumeSnapshot> change) => Notice(change, one => one.RecordedId());

        void OnVm(ResourceChange<ProtectedVirtualMachine> change) =>
            Notice(change, one => (one.Holder(), one.Metadata.Annotation(StandbyVms.StampAnnotation), one.Value.Status?.Phase));

        void Notice<T>(ResourceChange<T> change, Func<Resource<T>, object?> facts)
        {
            if ((change.New?.Holder() ?? change.Old?.Holder()) is { } name && Differs(change, facts) && watch.Find(name) is { } holder)
            {
                own.Add(holder.Key);
            }
        }

        static bool Differs<T>(ResourceChange<T> change, Func<Resource<T>, object?> facts) =>
            change is not { Old: { } old, New: { } now } || !Equals(facts(old), facts(now));
    }
}
