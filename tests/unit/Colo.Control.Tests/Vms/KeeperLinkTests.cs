using Colo.Contracts;
using Colo.Testing;
using Grpc.Core;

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
    public async Task The_source_of_a_migration_learns_that_its_target_is_silent()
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
        await ReconcilesUntilAsync(isSilent: false);
        await ReconcilesUntilAsync(isSilent: true);
        await ReconcilesUntilAsync(isSilent: false);

        Task ReconcilesUntilAsync(bool isSilent) => Eventually.TrueAsync(
            async () =>
            {
                keeper.IsTargetAway = isSilent;
                await reconciler.ReconcileAsync(vm, request: null, host, TestContext.Current.CancellationToken);
                return keeper.Last is { Goal: VmGoal.Migrate } order && order.IsStale == isSilent;
            },
            $"the target's silence is {isSilent}");
    }

    private sealed class Host : IVmHost
    {
        public string Image => "";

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

        public bool IsTargetAway { get; set; }

        public bool AnnouncesChanges => true;

        public override AsyncUnaryCall<VmReport> SyncVmAsync(VmOrder request, CallOptions options)
        {
            Last = request.Goal == VmGoal.Migrate ? request : Last;
            return IsTargetAway && request.Goal == VmGoal.Receive
                ? throw new RpcException(new(StatusCode.NotFound, "no keeper"))
                : new(Task.FromResult(new VmReport()), Task.FromResult(new Metadata()), () => default, () => [], () => { });
        }

        public Contracts.Agent.AgentClient Client(string node) => this;

        public IReadOnlyCollection<string> NodesOf(string uid) => [];

        public Task<IReadOnlyList<ObservedAgent>> LookAsync(string uid, IReadOnlyCollection<string> nodes, CancellationToken token) =>
            throw new NotSupportedException();

        public Task<IReadOnlyList<ObservedAgent>> PollAsync(string uid, IReadOnlyCollection<string> nodes, CancellationToken token) =>
            throw new NotSupportedException();
    }
}
