using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Options;
using k8s;

namespace Colo.Operator.Vms.Policies;

/// <summary>Keeps one NetworkPolicy for each VM on the pod network. It has its own queue, so that no failover waits for it.</summary>
internal sealed class VmPolicyController : IControllerSource, IReconciler, IDisposable
{
    /// <summary>Each VM gets a copy of its namespace's rules, which a tenant can inflate.</summary>
    private const int MaxPolicyBytes = 128 << 10;

    /// <summary>No event shows that a policy for which the cache had no room has come or gone.</summary>
    private static readonly TimeSpan Recheck = TimeSpan.FromMinutes(1);

    /// <summary>Short, because the start of a pod holds a worker of the VM controller.</summary>
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(5);

    private static readonly ResourceType<NetworkPolicy> Type = new("networking.k8s.io", "v1", "networkpolicies", NetworkPolicy.Json)
    {
        Kind = "NetworkPolicy",
        Omitted = ["metadata.annotations"],
    };

    private static readonly ResourceType<JsonElement> NamespaceType = new("", "v1", "namespaces", JsonSerializerOptions.Web)
    {
        Omitted = ["metadata.annotations", "spec", "status"],
    };

    private readonly VmWatch watch;
    private readonly EventRecorder events;
    private readonly string home;
    private readonly IReadOnlyList<PolicyPeer> portsFrom;
    private readonly WorkQueue queue;
    private readonly ResourceClient<NetworkPolicy> client;
    private readonly ResourceClient<VmPod> pods;
    private readonly Informer<NetworkPolicy>[] ofTenants;
    private readonly Informer<NetworkPolicy> atHome;
    private readonly Informer<JsonElement> namespaces;
    private readonly KeyIndex<NetworkPolicy> byVm = new(policy => VmOf(policy) is { } vm ? [vm] : []);

    public VmPolicyController(
        IKubernetes api, VmWatch watch, EventRecorder events, OperatorOptions options, TimeProvider time, ILogger<VmPolicyController> log)
    {
        (this.watch, this.events, home) = (watch, events, options.Namespace);
        portsFrom = JsonSerializer.Deserialize<PolicyPeer[]>(options.Vm.PortsFrom, NetworkPolicy.Json)!;
        queue = new("vmpolicy", new WorkQueueOptions { MaxDelay = Timeout }, time);
        client = new(api, Type, time) { RequestTimeout = Timeout };
        pods = new(api, VmPods.Type, time);
        namespaces = new(api, NamespaceType, new(), time, log);
        atHome = new(api, Type, new() { Namespace = home, IsTrusted = true }, time, log);
        ofTenants =
        [
            .. options.WatchNamespaces.DefaultIfEmpty("").Select(name => new Informer<NetworkPolicy>(
                api, Type with { MaxObjectBytes = MaxPolicyBytes }, new() { Namespace = name, LabelSelector = $"!{VmPods.UidLabel}" },
                time, log)),
        ];
        foreach (Informer<NetworkPolicy> informer in ofTenants)
        {
            informer.Changed += change => Queue(watch.VmsIn(change.Key.Namespace));
            informer.Unreadable += policy => Queue(watch.VmsIn(policy.Key.Namespace));
        }

        atHome.Changed += byVm.Apply;
        atHome.Changed += OnPolicyAtHome;
        namespaces.Changed += _ => Queue(watch.Vms);
        watch.Changed += queue.Add;
        watch.VmChanged += OnVm;
    }

    private Task Synced => Task.WhenAll([watch.Synced, namespaces.Synced, atHome.Synced, .. ofTenants.Select(one => one.Synced)]);

    public IEnumerable<ControllerDefinition> DefineControllers() =>
    [
        new(queue, this)
        {
            Watches =
                [.. ofTenants.Append(atHome).Select(one => KeySources.Running(one.RunAsync)), KeySources.Running(namespaces.RunAsync)],
            Synced = Synced,
        },
    ];

    /// <summary>Call this before creating a pod on the pod network. It sends no request if the VM has its policy.</summary>
    /// <exception cref="IOException">The policies are not known.</exception>
    public async Task RequireAsync(Resource<ProtectedVirtualMachine> vm, CancellationToken token)
    {
        try
        {
            await Synced.WaitAsync(Timeout, token);
        }
        catch (TimeoutException e)
        {
            throw new IOException("the VM's pod waits until the operator can list NetworkPolicies and namespaces. Check its roles", e);
        }

        if (atHome.Get(KeyOf(vm.Uid)) is null)
        {
            await ApplyAsync(vm, token);
        }
    }

    public async ValueTask<ReconcileResult> ReconcileAsync(ObjectKey key, CancellationToken token)
    {
        Resource<ProtectedVirtualMachine>? vm = watch.Vm(key) is { } found && IsOnPodNetwork(found) ? found : null;
        Resource<VmPod>[] running = [.. watch.PodsOf(key)];

        // A VM that the cache lacks may only be unreadable. Its policy stays as long as its pods.
        HashSet<ObjectKey> needed = [.. running.Select(pod => pod.VmUid()).Append(vm?.Uid).OfType<string>().Select(KeyOf)];
        foreach (Resource<NetworkPolicy> policy in byVm.ReferrersOf(key).Where(policy => !needed.Contains(policy.Key)).ToArray())
        {
            await client.DeleteAsync(policy.Key, policy.Uid, token);
        }

        if (vm is null)
        {
            return ReconcileResult.Done;
        }

        await ApplyAsync(vm, token);
        foreach (Resource<VmPod> pod in running.Where(pod => pod.VmUid() == vm.Uid && HasChartsPolicy(pod)))
        {
            JsonObject labels = new() { [VmPods.PodNetworkLabel] = VmPods.HasOwnPolicy };
            await pods.MergePatchAsync(pod.Key, new JsonObject { ["metadata"] = new JsonObject { ["labels"] = labels } }, null, token);
        }

        return ReconcileResult.After(Recheck);
    }

    public void Dispose()
    {
        watch.Changed -= queue.Add;
        watch.VmChanged -= OnVm;
        queue.Dispose();
    }

    private async Task ApplyAsync(Resource<ProtectedVirtualMachine> vm, CancellationToken token)
    {
        Guest guest = GuestOf(vm);
        PolicyTranslation translation = new(
            home, guest, [.. watch.Vms.Where(IsOnPodNetwork).OrderBy(other => other.Uid, StringComparer.Ordinal).Select(GuestOf)])
        {
            PortsFrom = portsFrom,
            OfAdministrator = [.. atHome.List().Where(policy => VmOf(policy) is null).Select(policy => policy.Value.Spec)],
        };
        PolicySpec spec = translation.Translate(
            ofTenants.SelectMany(one => one.List()).Where(policy => policy.Key.Namespace == guest.Namespace)
                .OrderBy(policy => policy.Key.Name, StringComparer.Ordinal).Select(policy => policy.Value.Spec));
        string obstacle = "are too large or too many. Shorten them";
        if (!ofTenants.Any(one => one.Unknown.AnyIn(guest.Namespace)) && ToJson(spec).ToJsonString().Length <= MaxPolicyBytes)
        {
            try
            {
                await WriteAsync(guest, spec, token);
                return;
            }
            catch (ApiException e) when (e.Kind == ApiErrorKind.Invalid)
            {
                obstacle = $"have a rule that the API server rejects: {e.Message}";
            }
        }

        await WriteAsync(guest, translation.Closed(), token);
        events.Record(
            VmWatch.Type.ReferenceTo(vm), EventType.Warning, VmEventReason.ActionFailed,
            $"the guest is cut off from the pod network, because the NetworkPolicies of its namespace {obstacle}");
    }

    private async Task WriteAsync(Guest guest, PolicySpec spec, CancellationToken token)
    {
        ObjectKey key = KeyOf(guest.Uid);
        Resource<NetworkPolicy>? found = atHome.Get(key);
        if (found is not null && JsonNode.DeepEquals(ToJson(found.Value.Spec), ToJson(spec)))
        {
            return;
        }

        JsonNode manifest = ToJson(new
        {
            apiVersion = Type.ApiVersion,
            kind = Type.Kind,
            metadata = new { name = key.Name, labels = guest.PodLabels, resourceVersion = found?.ResourceVersion },
            spec,
        });

        // If it exists, the cache lags. The policy's arrival there queues the VM again.
        await (found is null ? client.CreateAsync(home, manifest, token) : client.ReplaceAsync(key, manifest, null, token))
            .OrNullAsync(ApiErrorKind.AlreadyExists);
    }

    private Guest GuestOf(Resource<ProtectedVirtualMachine> vm) => new(vm.Uid, vm.Key.Namespace, vm.Key.Name)
    {
        Labels = vm.Metadata.Labels,
        NamespaceLabels = namespaces.Get(new("", vm.Key.Namespace))?.Metadata.Labels,
        Networks = NetworksOf(vm),
    };

    /// <summary>Each VM can be a peer in the policies of all others.</summary>
    private void OnVm(ResourceChange<ProtectedVirtualMachine> change)
    {
        if (!JsonNode.DeepEquals(AsPeer(change.Old), AsPeer(change.New)))
        {
            Queue(watch.Vms);
        }

        static JsonNode? AsPeer(Resource<ProtectedVirtualMachine>? vm) =>
            vm is not null && IsOnPodNetwork(vm) ? ToJson(new { vm.Uid, vm.Metadata.Labels, Networks = NetworksOf(vm) }) : null;
    }

    private void OnPolicyAtHome(ResourceChange<NetworkPolicy> change)
    {
        if (VmOf((change.New ?? change.Old)!) is { } vm)
        {
            queue.Add(vm);
        }
        else
        {
            Queue(watch.Vms);
        }
    }

    private void Queue(IEnumerable<Resource<ProtectedVirtualMachine>> vms) => queue.AddAll(vms.Where(IsOnPodNetwork).Select(vm => vm.Key));

    private ObjectKey KeyOf(string vmUid) => new(home, $"vm-{vmUid}");

    /// <summary>The pods forward the ports with which the VM has booted.</summary>
    private static IReadOnlyList<VmNetworkSpec> NetworksOf(Resource<ProtectedVirtualMachine> vm) =>
        vm.Value.Status?.Record.Machine?.Networks ?? vm.Value.Spec.Networks;

    private static bool IsOnPodNetwork(Resource<ProtectedVirtualMachine> vm) =>
        NetworksOf(vm).Concat(vm.Value.Spec.Networks).Any(network => network.IsPodNetwork);

    private static bool HasChartsPolicy(Resource<VmPod> pod) =>
        pod.Metadata.Labels.TryGetValue(VmPods.PodNetworkLabel, out string? value) && value != VmPods.HasOwnPolicy;

    private static ObjectKey? VmOf(Resource<NetworkPolicy> policy) =>
        policy.Metadata.Labels is { } labels && labels.TryGetValue(VmPods.UidLabel, out string? uid) && policy.Key.Name == $"vm-{uid}"
        && labels.TryGetValue(VmPods.NamespaceLabel, out string? space) && labels.TryGetValue(VmPods.NameLabel, out string? name)
            ? new(space, name)
            : null;

    private static JsonNode ToJson(object value) => JsonSerializer.SerializeToNode(value, NetworkPolicy.Json)!;
}
