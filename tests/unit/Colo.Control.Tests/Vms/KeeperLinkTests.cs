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

    private sealed class Keeper : Contracts.Agent.AgentClient, IAgents
    {
        public VmOrder? Last { get; private set; }

        public bool AnnouncesChanges => true;

        public override AsyncUnaryCall<VmReport> SyncVmAsync(VmOrder request, CallOptions options)
        {
            Last = request;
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
