using System.Globalization;
using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Options;
using Colo.Operator.Vms.Disks;
using k8s.Models;

namespace Colo.Operator.Vms;

/// <summary>One VM in this process, and the cluster as its reconciler sees it. It is safe to lose. Not thread-safe.</summary>
internal sealed class VmSession(Resource<ProtectedVirtualMachine> first, VmWatch watch, VmObjects objects, TimeProvider time)
    : IVmHost, IAsyncDisposable
{
    /// <summary>
    /// Request on a VM. The value is <c>failover</c>, <c>test-failover</c>, <c>start</c>, <c>restart</c>, <c>migrate</c>, <c>upgrade</c> or
    /// <c>cancel-migration</c>, a space, and the time (RFC 3339). The answer is in <c>status.record.lastRequest</c>, with the same time.
    /// <c>migrate=NODE</c> and <c>upgrade=NODE</c> name the target.
    /// </summary>
    public const string RequestAnnotation = "colo.dev/vm-request";

    /// <summary>Finalizer on a VM. Keeps the object until the operator has stopped the VM.</summary>
    private const string Finalizer = "colo.dev/vm";

    /// <summary>Longer than any known verb.</summary>
    private const int MaxVerbLength = 32;

    /// <summary>The limit of a Node's name.</summary>
    private const int MaxNodeLength = 253;

    /// <summary>
    /// Limits the writes of the status that leave the record as it is. Otherwise each report of a node could cause one. This many are
    /// enough for a failover and the next protection.
    /// </summary>
    private const int StatusBurst = 10;

    /// <summary>The checkpoint counters change every second.</summary>
    private static readonly TimeSpan CounterInterval = TimeSpan.FromSeconds(30);

    /// <summary>An ordinary migration ends sooner than the first Event about a drain that waits.</summary>
    private static readonly TimeSpan WaitReportInterval = TimeSpan.FromSeconds(20);

    /// <summary>A new leader has no reports yet. It waits this long for them before it calls a running VM's keepers silent.</summary>
    private static readonly TimeSpan FirstReportTimeout = TimeSpan.FromSeconds(2);

    private readonly ObjectKey key = first.Key;
    private readonly NewestVersion<ProtectedVirtualMachine> newest = new();
    private readonly TokenBucket statusWrites = new(StatusBurst, TimeSpan.FromSeconds(1), time);
    private readonly DiskProvisioner disks = objects.NewDiskProvisioner();
    private readonly EvictionBudget eviction = objects.NewEvictionBudget();
    private readonly VmReconciler reconciler =
        new(watch.Cluster.Agents, time, () => watch.Queue.Add(first.Key)) { Namespace = first.Key.Namespace };
    private readonly long? adoptedAt = first.Value.Status?.Record.Primary is null ? null : time.GetTimestamp();

    /// <summary>Their kubelets have rejected a pod of this VM for its CPU request. A slow VM is better than none.</summary>
    private readonly HashSet<string> crowdedNodes = new(StringComparer.Ordinal);
    private IReadOnlyList<Resource<VmPod>> pods = [];
    private long writtenAt = time.GetTimestamp();
    private long waitReportedAt = time.GetTimestamp();
    private string? refusedRequest;

    public string Uid { get; } = first.Uid;

    public Resource<ProtectedVirtualMachine> Vm => newest.Value;

    public string Image => objects.Options.Image;

    public ObservedGroup? Group => objects.Groups.Observe(Vm.Value);

    /// <summary>No VM boots during a shutdown. So one whose node has booted since shows that the request is a restored one.</summary>
    public SiteStop? Site =>
        watch.Cluster.Site.Stop is not { } stop ? null
        : Record.Primary?.Node is { } node && watch.Cluster.Node(node)?.Value.Status?.NodeInfo?.BootID is [_, ..] boot
            && watch.Cluster.Site.Shutdowns.All(one => one.Request.BootIds.TryGetValue(node, out string? then) && then != boot)
            ? stop with { EndTime = stop.StartTime }
        : stop;

    public Resource<VmPod>? PrimaryPod => PodOf(Record.Primary?.Token);

    private VmRecord Record => Vm.Value.Status?.Record ?? new();

    /// <summary>Stores a changed record and acts on it. The caller reports the outcome, and then calls <see cref="FinishAsync"/>.</summary>
    /// <returns>Null if the VM is being deleted and the operator has nothing more to do.</returns>
    public async Task<VmOutcome?> ReconcileAsync(Resource<ProtectedVirtualMachine> informed, CancellationToken token)
    {
        newest.Begin(informed);
        await ReadPodsAsync(token);
        crowdedNodes.UnionWith(pods.Where(pod => pod.Value.Status?.Reason == VmPods.OutOfCpu).Select(pod => pod.Value.Spec.NodeName));
        if (!Vm.IsBeingDeleted)
        {
            if (await objects.Finalizers.AddAsync(Vm, Finalizer, token) is not { } kept)
            {
                return null;
            }

            newest.Wrote(kept);
            newest.Wrote(await disks.EnsureAsync(Vm, this, token));
        }
        else if (Record is { Primary: null, Secondary: null } && await TryReleaseAsync(token))
        {
            return null;
        }

        VmRequest? request = ReadRequest(out VolumeEvent? refusal);
        VmOutcome outcome = await reconciler.ReconcileAsync(Vm.Value, request, this, token);
        objects.UpTokens[Uid] = outcome.UpToken;
        objects.Migrations.Set(key, Record.Migration?.Target is null ? null : Record.Primary?.Node);

        VolumeEvent[] ofBudget = PrimaryPod is { } pod
            && await eviction.ApplyAsync(pod, outcome.Status.HoldsNode == true, token) is { } failure
            ? [new(VmEventReason.ActionFailed, failure, IsWarning: true)]
            : [];
        bool isWaitReportDue = time.GetElapsedTime(waitReportedAt) > WaitReportInterval;
        waitReportedAt = outcome.WaitOfDrain is null || isWaitReportDue ? time.GetTimestamp() : waitReportedAt;
        outcome = outcome with
        {
            Status = eviction.Lingers && PrimaryPod is not null ? outcome.Status with { HoldsNode = true } : outcome.Status,
            Events = [.. outcome.Events, .. disks.TakeEvents(), .. ofBudget],
            WaitOfDrain = isWaitReportDue ? outcome.WaitOfDrain : null,
        };
        return refusal is null ? outcome : outcome with { Events = [.. outcome.Events, refusal] };
    }

    /// <summary>Writes the status if that is due, and upgrades the keepers.</summary>
    public async Task FinishAsync(VmStatus status, CancellationToken token)
    {
        if (adoptedAt is { } at && time.GetElapsedTime(at) < FirstReportTimeout)
        {
            return;
        }

        VmStatus stored = Vm.Value.Status ?? new();
        bool onlyCounters = stored.Checkpoint is not null && status.Checkpoint is not null
            && time.GetElapsedTime(writtenAt) < CounterInterval;
        if (VolumeDocument.ToJson(onlyCounters ? status with { Checkpoint = stored.Checkpoint } : status) != VolumeDocument.ToJson(stored)
            && statusWrites.TryTake())
        {
            await StoreRecordAsync(status, token);
        }

        await UpgradeKeeperAsync(status, token);
    }

    public ValueTask DisposeAsync()
    {
        objects.Migrations.Set(key, node: null);
        objects.Groups.Forget(key);
        objects.UpTokens.TryRemove(Uid, out _);
        return reconciler.DisposeAsync();
    }

    public ReplicatedVolume? FindVolume(string name) => watch.Cluster.Volume(new(key.Namespace, name))?.Value;

    public string? OtherUserOf(string volume) => VmWatch.OwnerAmong(
        watch.UsersOf(new(key.Namespace, volume)).Where(vm => vm.Metadata.Name != key.Name).Append(Vm.Value with { Status = null }),
        volume)!.Metadata.Name is var owner && owner != key.Name ? owner : null;

    public IEnumerable<VmNeighbour> Neighbours() => VmNeighbour.Of(
        Vm.Value.Metadata, watch.VmsIn(key.Namespace).Select(vm => vm.Value),
        vm => watch.Cluster.IsUnreachable(vm.Status?.Record.Primary?.Node) ? null : objects.UpTokens.GetValueOrDefault(vm.Metadata.Uid!));

    public VmReason? ObstacleTo(VmSpec spec) =>
        VmRules.FaultsOf(spec).FirstOrDefault() is { } fault
            ? new(VmStatusReason.InvalidSpec, fault)
            : RefusalOf(spec.Networks) ?? disks.Obstacle ?? SiteHold();

    public VmReason? ObstacleTo(VmMachine machine) => RefusalOf(machine.Networks) ?? SiteHold();

    public Task<IReadOnlyDictionary<string, byte[]>?> FindSecretAsync(string name, CancellationToken token) =>
        objects.Secrets.FindAsync(new(key.Namespace, name), token);

    public bool AcceptsVms(string node) => watch.Cluster.Node(node)?.Value is not { } found
        || !(found.IsDraining() || watch.Cluster.IsExcluded(found));

    public bool IsShuttingDown(string node) => watch.Cluster.Node(node)?.Value.IsShuttingDown() == true;

    public RoomForVm RoomFor(ProtectedVirtualMachine vm) => objects.Rooms.For(vm);

    public bool IsDrainAllowed(string node) =>
        watch.Cluster.Node(node)?.Value.GetAnnotation(NodeInventory.AllowDrainAnnotation) == "true";

    public bool TryReserveMigration(string node) => objects.Migrations.TryReserve(key, node);

    public IReadOnlyList<HostedInstance> Instances() => [.. pods.Select(pod => pod.ToInstance())];

    public async Task StoreRecordAsync(VmStatus status, CancellationToken token)
    {
        newest.Wrote(await objects.ReplaceStatusAsync(Vm, status, token));
        writtenAt = time.GetTimestamp();
    }

    public async Task LaunchAsync(VmInstance instance, VmMachine machine, bool isSecondary, CancellationToken token)
    {
        if (machine.Networks.Any(network => network.IsPodNetwork))
        {
            await objects.Policies.RequireAsync(Vm, token);
        }

        VmPodManifest pod = new(objects.Options, Vm.Value.Metadata, instance, machine)
        {
            ShutdownTimeout = Vm.Value.Spec.ShutdownTimeout,
            ReservesCores = Vm.Value.Spec.Protection.Mode == ProtectionMode.Lockstep && !crowdedNodes.Contains(instance.Node),
        };
        await objects.CreatePodAsync(pod.ToJson(isSecondary, watch.Cluster.Node(instance.Node)?.Uid), token);
    }

    public Task RemoveAsync(long instanceToken, CancellationToken token) =>
        PodOf(instanceToken) is { } pod ? objects.KillPodAsync(pod, token) : Task.CompletedTask;

    public Task RequestSwitchoverAsync(string volume, string node, CancellationToken token) =>
        objects.RequestSwitchoverAsync(new(key.Namespace, volume), node, token);

    /// <summary>A VM that a standby holds does not want to run, so it has no obstacle.</summary>
    private VmReason? SiteHold() => Vm.Holder() is null
        && Vm.Value.HeldVolumes().Select(name => objects.Holds.HoldOf(new(key.Namespace, name)))
            .FirstOrDefault(why => why is not null) is { } hold
            ? new(VmStatusReason.Superseded, hold)
            : null;

    private VmReason? RefusalOf(IEnumerable<VmNetworkSpec> cards) =>
        cards.Select(card => BridgeGrant.RefusalOf(card, key.Namespace, objects.Options)).OfType<string>().FirstOrDefault() is { } refusal
            ? new(VmStatusReason.BridgeNotAllowed, refusal)
            : null;

    /// <summary>An instance without a pod counts as ended. So the API server must confirm that, because the cache may lag.</summary>
    private async Task ReadPodsAsync(CancellationToken token)
    {
        pods = [.. watch.PodsOf(key).Where(pod => pod.VmUid() == Uid)];
        if (new[] { Record.Primary, Record.Partner }.Any(instance => instance is not null && PodOf(instance.Token) is null))
        {
            pods = await objects.ListPodsAsync(Uid, token);
        }
    }

    private async Task<bool> TryReleaseAsync(CancellationToken token)
    {
        pods = pods.Count > 0 ? pods : await objects.ListPodsAsync(Uid, token);
        foreach (Resource<VmPod> pod in pods)
        {
            await objects.KillPodAsync(pod, token);
        }

        if (pods.Count == 0)
        {
            newest.Wrote(await objects.Finalizers.RemoveAsync(Vm, finalizer => finalizer == Finalizer, token));
        }

        return pods.Count == 0;
    }

    private VmRequest? ReadRequest(out VolumeEvent? refusal)
    {
        refusal = null;
        string? text = Vm.Value.Metadata.Annotations?.GetValueOrDefault(RequestAnnotation);
        if (text?.Split(' ', 2) is [var verb, var made]
            && DateTimeOffset.TryParse(made, CultureInfo.InvariantCulture, DateTimeStyles.AssumeUniversal, out DateTimeOffset at))
        {
            string[] words = verb.Split('=', 2);
            string? node = words is [_, var named] ? Printable.Of(named, MaxNodeLength) : null;
            return new(Printable.Of(words[0], MaxVerbLength), at) { Node = node };
        }

        if (text is not null && text != refusedRequest)
        {
            refusal = new(
                VmEventReason.RequestRefused, $"{RequestAnnotation} must be a verb, a space and a time (RFC 3339)", IsWarning: true);
        }

        refusedRequest = text;
        return null;
    }

    /// <summary>Upgrades one keeper at a time, the secondary's first. So a broken image does not reach the primary.</summary>
    private async Task UpgradeKeeperAsync(VmStatus status, CancellationToken token)
    {
        Resource<VmPod>[] pair = [.. new[] { PodOf(Record.Secondary?.Token), PodOf(Record.Primary?.Token) }.OfType<Resource<VmPod>>()];
        Resource<VmPod>? upgrading = pair.FirstOrDefault(pod => pod.ReplacedKeeper() is not null);
        Resource<VmPod>? outdated = pair.OrderBy(pod => pod != upgrading)
            .FirstOrDefault(pod => pod.Value.KeeperImage != Image && pod.Value.FitsCurrentKeeper);

        // A keeper that is stuck in an upgrade gets a corrected image at once.
        bool isSteady = status is { Record.Migration: null }
            and ({ Phase: VmPhase.Protected } or { Phase: VmPhase.NotProtected, Reason: VmStatusReason.NoRoom });
        if (outdated is not null && (upgrading is null ? isSteady : upgrading == outdated))
        {
            await objects.BeginKeeperUpgradeAsync(outdated, token);
        }
        else if (upgrading?.Value.Keeper?.ContainerId is { } running && running != upgrading.ReplacedKeeper()
            && status.Conditions.Any(c => c is { Type: ConditionType.Ready, Status: "True" }))
        {
            await objects.EndKeeperUpgradeAsync(upgrading, token);
        }
    }

    private Resource<VmPod>? PodOf(long? instanceToken) => pods.FirstOrDefault(pod => pod.Token() == instanceToken);
}
