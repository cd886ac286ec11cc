using Colo.Contracts;
using Colo.Simulation.Engine;
using Colo.Simulation.World;
using Grpc.Core;

namespace Colo.Simulation.Control;

/// <summary>The gRPC calls of one process. Requests and replies may be delayed or lost, and requests may be repeated.</summary>
internal sealed class SimCalls(SimProcess from, string node, SimWorld world)
{
    private static readonly TimeSpan CallBound = TimeSpan.FromSeconds(30);

    public Client To(string other) => new(this, other);

    public async Task<T> CallAsync<T>(string other, object request, TimeSpan bound, CancellationToken token)
    {
        Engine.Engine engine = from.Engine;
        SimNetwork network = world.Network;
        TaskCompletionSource<object> answer = new();
        if (!network.IsCut(node, other))
        {
            engine.After(network.Delay(node, other), () =>
            {
                if (world.Machine(other).Agent is not { Process.IsDead: false } agent)
                {
                    Answer(() => answer.TrySetException(new RpcException(new Status(StatusCode.Unavailable, "connection refused"))));
                    return;
                }

                agent.Process.Do(() => world.Own(agent.Process, HandleAsync(agent)));
            });
        }

        if (request is not (StatusRequest or CheckpointRequest) && world.CallDice.Chance(world.RepeatsCalls))
        {
            // A retry or a slow connection delivers the call again. Checkpoints are excluded, because they are not idempotent.
            engine.After(
                world.CallDice.Between(TimeSpan.Zero, world.CallDice.Chance(0.3) ? TimeSpan.FromSeconds(20) : TimeSpan.FromSeconds(1)),
                Repeat);
        }

        engine.After(
            bound, () => from.Do(() => answer.TrySetException(new RpcException(new Status(StatusCode.DeadlineExceeded, "no answer")))));
        try
        {
            return (T)await answer.Task.WaitAsync(token);
        }
        catch (OperationCanceledException e)
        {
            throw new RpcException(new Status(StatusCode.Cancelled, e.Message));
        }

        void Repeat()
        {
            // A late request that creates a replica in place of a missing pool would be a third fault.
            bool destroysData = world.Profile.HasSingleLoss && request is PrepareRequest && world.Machine(other).State is null;
            if (!destroysData && world.Machine(other) is { IsRunning: true, Agent: { } agent })
            {
                world.Trace.Log($"{agent.Process} is called a second time: {request.GetType().Name}");
                world.Coverage.Count($"case:call repeated {request.GetType().Name}");
                agent.Process.Do(() => world.Own(agent.Process, IgnoredAsync(agent)));
            }
        }

        async Task IgnoredAsync(Agents.SimAgent agent)
        {
            try
            {
                await agent.HandleAsync(request, CancellationToken.None);
            }
            catch (RpcException)
            {
                // No caller waits for this reply.
            }
        }

        void Answer(Action what)
        {
            if (!network.IsCut(other, node))
            {
                engine.After(network.Delay(other, node), () => from.Do(what));
            }
        }

        async Task HandleAsync(Agents.SimAgent agent)
        {
            try
            {
                // gRPC passes the caller's cancellation on to the server.
                object reply = await agent.HandleAsync(request, token);
                if (!agent.Process.IsDead)
                {
                    Answer(() => answer.TrySetResult(reply));
                }
            }
            catch (RpcException e) when (!agent.Process.IsDead)
            {
                Answer(() => answer.TrySetException(e));
            }
        }
    }

    /// <summary>The generated client on the simulated network.</summary>
    internal sealed class Client(SimCalls calls, string other) : Contracts.Agent.AgentClient
    {
        public override AsyncUnaryCall<PrepareReply> PrepareAsync(PrepareRequest request, CallOptions options) =>
            Call<PrepareReply>(request, options);

        public override AsyncUnaryCall<VolumeStatus> StartAsync(StartRequest request, CallOptions options) =>
            Call<VolumeStatus>(request, options);

        public override AsyncUnaryCall<CheckpointReply> CheckpointAsync(CheckpointRequest request, CallOptions options) =>
            Call<CheckpointReply>(request, options);

        public override AsyncUnaryCall<VolumeStatus> StopAsync(StopRequest request, CallOptions options) =>
            Call<VolumeStatus>(request, options);

        public override AsyncUnaryCall<CheckPromotionReply> CheckPromotionAsync(CheckPromotionRequest request, CallOptions options) =>
            Call<CheckPromotionReply>(request, options);

        public override AsyncUnaryCall<VolumeStatus> AttachSecondaryAsync(AttachSecondaryRequest request, CallOptions options) =>
            Call<VolumeStatus>(request, options);

        public override AsyncUnaryCall<VolumeStatus> DetachSecondaryAsync(DetachSecondaryRequest request, CallOptions options) =>
            Call<VolumeStatus>(request, options);

        public override AsyncUnaryCall<ReleaseReply> ReleaseAsync(ReleaseRequest request, CallOptions options) =>
            Call<ReleaseReply>(request, options);

        public override AsyncUnaryCall<DeleteReply> DeleteAsync(DeleteRequest request, CallOptions options) =>
            Call<DeleteReply>(request, options);

        public override AsyncUnaryCall<VolumeStatus> VerifyAsync(VerifyRequest request, CallOptions options) =>
            Call<VolumeStatus>(request, options);

        public override AsyncUnaryCall<StatusReply> StatusAsync(StatusRequest request, CallOptions options) =>
            Call<StatusReply>(request, options);

        public override AsyncUnaryCall<FillReply> FillAsync(FillRequest request, CallOptions options) =>
            Call<FillReply>(request, options);

        public override AsyncUnaryCall<ListSnapshotsReply> ListSnapshotsAsync(ListSnapshotsRequest request, CallOptions options) =>
            Call<ListSnapshotsReply>(request, options);

        public override AsyncUnaryCall<CutSnapshotReply> CutSnapshotAsync(CutSnapshotRequest request, CallOptions options) =>
            Call<CutSnapshotReply>(request, options);

        public override AsyncUnaryCall<FetchSnapshotReply> FetchSnapshotAsync(FetchSnapshotRequest request, CallOptions options) =>
            Call<FetchSnapshotReply>(request, options);

        public override AsyncUnaryCall<RemoveSnapshotReply> RemoveSnapshotAsync(RemoveSnapshotRequest request, CallOptions options) =>
            Call<RemoveSnapshotReply>(request, options);

        private AsyncUnaryCall<T> Call<T>(object request, CallOptions options) => new(
            calls.CallAsync<T>(other, request, CallBound, options.CancellationToken),
            Task.FromResult(new Metadata()),
            static () => Grpc.Core.Status.DefaultSuccess,
            static () => [],
            static () => { });
    }
}
