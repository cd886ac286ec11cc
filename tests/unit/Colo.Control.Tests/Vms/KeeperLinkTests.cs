using Colo.Contracts;
using Colo.Testing;
using Grpc.Core;
using Microsoft.Extensions.Time.Testing;

namespace Colo.Control.Tests;

public sealed class KeeperLinkTests
{
    [Fact]
    public void An_endpoint_that_would_inflate_the_order_of_the_primary_is_rejected()
    {
        VmEndpoint largest = new()
        {
            Address = "ffff:ffff:ffff:ffff:ffff:ffff:255.255.255.255",
            Key = new('f', 64),
            MigrationPort = 65535,
            PacketPorts = { Enumerable.Repeat(65535, 8) },
        };
        KeeperLink.Require(new() { Endpoint = largest });

        largest.PacketPorts.Add(Enumerable.Repeat(1, 256));
        Should.Throw<InvalidDataException>(() => KeeperLink.Require(new() { Endpoint = largest }));
    }

    [Fact]
    public async Task An_order_to_migrate_is_stale_while_no_reconcile_repeats_it()
    {
        (FakeTimeProvider time, Keeper keeper, VmOrder order) = (new(), new(), new() { Goal = VmGoal.Migrate });
        KeeperLink link = new(keeper, "a", order, time, () => { });
        await Eventually.TrueAsync(() => keeper.Last is { IsStale: false }, "the order has arrived");

        await Eventually.TrueAsync(() => Tick() && keeper.Last!.IsStale, "it is stale");

        await Eventually.TrueAsync(() => Repeat() && Tick() && !keeper.Last!.IsStale, "it is current again");
        Task ended = link.DisposeAsync().AsTask();
        await Eventually.TrueAsync(() => Tick() && ended.IsCompleted, "the link has ended");

        bool Tick()
        {
            time.Advance(TimeSpan.FromMilliseconds(500));
            return true;
        }

        bool Repeat()
        {
            link.Send(order);
            return true;
        }
    }

    [Fact]
    public async Task An_order_to_migrate_is_stale_as_soon_as_no_record_could_be_stored()
    {
        (Keeper keeper, Host host) = (new(), new());
        VmInstance source = new() { Node = "a", Token = 1, CreationTime = DateTimeOffset.UtcNow };
        VmRecord record = new()
        {
            Machine = new() { Disks = [new() { Name = "root", Volume = "root", Uid = "uid" }] },
            Primary = source with { Stage = InstanceStage.Started },
            Migration = new() { Node = "b", Target = source with { Node = "b", Token = 2, Stage = InstanceStage.Started } },
        };
        ProtectedVirtualMachine vm = new()
        {
            Metadata = new() { Name = "erp", Uid = "erp" },
            Spec = new() { Memory = new(1 << 30), Disks = [new() { Name = "root", Volume = "root" }] },
            Status = new() { Record = record },
        };
        await using VmReconciler reconciler = new(keeper, TimeProvider.System, () => { });
        await ReconcilesUntilAsync(isStale: false);

        host.IsAway = true;
        await ReconcilesUntilAsync(isStale: true);

        host.IsAway = false;
        await ReconcilesUntilAsync(isStale: false);

        Task ReconcilesUntilAsync(bool isStale) => Eventually.TrueAsync(
            async () =>
            {
                Task reconcile = reconciler.ReconcileAsync(vm, request: null, host, TestContext.Current.CancellationToken);
                await (host.IsAway ? Should.ThrowAsync<IOException>(reconcile) : reconcile);
                return keeper.Last is { Goal: VmGoal.Migrate } order && order.IsStale == isStale;
            },
            $"the order's staleness is {isStale}");
    }

    private sealed class Host : IVmHost
    {
        public bool IsAway { get; set; }

        public string Image => "";

        public Task ProbeStoreAsync(CancellationToken token) => IsAway ? Task.FromException(new IOException()) : Task.CompletedTask;

        public ReplicatedVolume FindVolume(string name) => new()
        {
            Metadata = new() { Name = name, Uid = "uid" },
            Spec = new() { Size = new(1 << 20) },
            Status = new() { CurrentPrimary = "a", CurrentSecondary = "b" },
        };

        public IReadOnlyList<HostedInstance> Instances() => [new(1, HostedState.Present), new(2, HostedState.Present)];

        public string? OtherUserOf(string volume) => null;

        public bool AcceptsVms(string node) => true;

        public Task<IReadOnlyDictionary<string, byte[]>?> FindSecretAsync(string name, CancellationToken token) =>
            throw new NotSupportedException();

        public Task StoreRecordAsync(VmStatus status, CancellationToken token) => throw new NotSupportedException();

        public Task LaunchAsync(VmInstance instance, VmMachine machine, bool isSecondary, CancellationToken token) =>
            throw new NotSupportedException();

        public Task RemoveAsync(long instanceToken, CancellationToken token) => throw new NotSupportedException();

        public Task RequestSwitchoverAsync(string volume, string node, CancellationToken token) => throw new NotSupportedException();
    }

    private sealed class Keeper : Contracts.Agent.AgentClient, IAgents
    {
        public VmOrder? Last { get; private set; }

        public bool AnnouncesChanges => true;

        public override AsyncUnaryCall<VmReport> SyncVmAsync(VmOrder request, CallOptions options)
        {
            Last = request.Goal == VmGoal.Migrate ? request : Last;
            return new(Task.FromResult(new VmReport()), Task.FromResult(new Metadata()), () => default, () => [], () => { });
        }

        public Contracts.Agent.AgentClient Client(string node) => this;

        public IReadOnlyCollection<string> NodesOf(string uid) => [];

        public Task<IReadOnlyList<ObservedAgent>> LookAsync(string uid, IReadOnlyCollection<string> nodes, CancellationToken token) =>
            throw new NotSupportedException();

        public Task<IReadOnlyList<ObservedAgent>> PollAsync(string uid, IReadOnlyCollection<string> nodes, CancellationToken token) =>
            throw new NotSupportedException();
    }
}
