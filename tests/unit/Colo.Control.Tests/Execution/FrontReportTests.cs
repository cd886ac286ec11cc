using Colo.Contracts;

namespace Colo.Control.Tests.Execution;

public sealed class FrontReportTests
{
    private readonly List<AgentChange> changes = [];
    private readonly AgentState state;

    public FrontReportTests() => state = new("x", TimeProvider.System, new ReportBytes(() => 1), changes.Add);

    [Fact]
    public void Only_a_change_of_a_front_queues_its_volume()
    {
        state.Receive(Status("u"));
        changes.Clear();

        state.Receive(Status("u", "v"));
        state.Receive(Status("u", "v"));
        state.Receive(Status("v"));

        changes.ShouldBe([new("x", "v"), new("x", "u")]);
    }

    [Fact]
    public void The_fronts_of_an_agent_count_only_while_it_is_reachable()
    {
        state.Receive(Status("u"));
        state.MarkUnreachable("it is gone");
        state.Look("u").Front.ShouldBeNull();
        changes.Clear();

        state.Receive(Status("u"));

        changes.ShouldContain(new AgentChange("x", "u"));
    }

    [Fact]
    public void A_slow_poll_does_not_take_back_a_front_that_the_stream_has_reported()
    {
        state.Receive(Status("u"));

        state.Apply("v", new StatusReply { Node = Status() }, polledAt: 0, isInOrder: false);

        state.Look("u").Front.ShouldNotBeNull();
    }

    [Fact]
    public async Task An_agent_may_report_256_fronts_and_no_more()
    {
        static NodeStatus Many(int count) => Status([.. Enumerable.Range(0, count).Select(_ => Guid.NewGuid().ToString())]);
        await using FakeAgent agent = await FakeAgent.StartAsync();
        agent.Service.Words = [new WatchEvent { Node = Many(256) }];
        using AgentConnection connection = new(agent.Address);
        using Grpc.Core.AsyncServerStreamingCall<WatchEvent> call = connection.Client.Watch(new());

        (await call.ResponseStream.MoveNext(CancellationToken.None)).ShouldBeTrue();
        state.Receive(call.ResponseStream.Current.Node);

        Should.Throw<InvalidDataException>(() => state.Receive(Many(257))).Message.ShouldContain("at most 256");
    }

    private static NodeStatus Status(params string[] uids) => new()
    {
        Fronts =
        {
            uids.Select(uid => new FrontStatus
            {
                Namespace = new string('n', 63), Name = "pvc-" + uid, Uid = uid, Access = ConsumerAccess.Exclusive, Token = 1000,
            }),
        },
    };
}
