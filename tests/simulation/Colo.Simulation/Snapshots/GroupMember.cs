using Colo.Contracts;
using Colo.Control;
using Colo.Simulation.Engine;
using Grpc.Core;

namespace Colo.Simulation.Snapshots;

/// <summary>
/// A second volume of a group, without a disk. It switches late. The guest may have written to it after any acknowledged write to the
/// real volume, so that one's snapshot must hold all writes up to that moment.
/// </summary>
internal sealed class GroupMember(SimProcess process, Dice dice, Action switched) : Contracts.Agent.AgentClient, IAgents, IVolumeRecordStore
{
    private const string Uid = "5eed0000-0000-4000-8000-000000000002", Node = "node-of-member";

    public SnapshotOrder Order => new(new(Uid, this, this, process.Time) { DrawNumber = () => 0 }, "member", new());

    public bool AnnouncesChanges => false;

    public string Location => Node;

    public override AsyncUnaryCall<ListSnapshotsReply> ListSnapshotsAsync(ListSnapshotsRequest request, CallOptions options) =>
        Reply(Task.FromResult(new ListSnapshotsReply()));

    public override AsyncUnaryCall<RemoveSnapshotReply> RemoveSnapshotAsync(RemoveSnapshotRequest request, CallOptions options) =>
        Reply(Task.FromResult(new RemoveSnapshotReply()));

    public override AsyncUnaryCall<CutSnapshotReply> CutSnapshotAsync(CutSnapshotRequest request, CallOptions options) =>
        Reply(CutAsync(request));

    public IReadOnlyCollection<string> NodesOf(string uid) => [Node];

    public Task<IReadOnlyList<ObservedAgent>> LookAsync(string uid, IReadOnlyCollection<string> nodes, CancellationToken token) =>
        Task.FromResult<IReadOnlyList<ObservedAgent>>([new(Node, TimeSpan.Zero, null, new() { ApiLevel = AgentApiLevel.Current }, new())]);

    public Task<IReadOnlyList<ObservedAgent>> PollAsync(string uid, IReadOnlyCollection<string> nodes, CancellationToken token) =>
        LookAsync(uid, nodes, token);

    public Contracts.Agent.AgentClient Client(string node) => this;

    public Task<VolumeRecord?> ReadAsync(CancellationToken token) =>
        Task.FromResult<VolumeRecord?>(new(Uid, 1, Node, "", SecondaryState.None));

    public Task<RecordChange> TryCreateAsync(VolumeRecord first, CancellationToken token) => throw new NotSupportedException();

    public Task<RecordChange> TryReplaceAsync(VolumeRecord expected, VolumeRecord next, CancellationToken token) =>
        throw new NotSupportedException();

    public Task DeleteAsync(CancellationToken token) => throw new NotSupportedException();

    private async Task<CutSnapshotReply> CutAsync(CutSnapshotRequest request)
    {
        if (request.Step == CutStep.Switch)
        {
            await process.Time.DelayAsync(dice.Between(TimeSpan.Zero, TimeSpan.FromSeconds(1.5)));
            switched();
        }

        return new() { Snapshot = request.Snapshot };
    }

    private static AsyncUnaryCall<T> Reply<T>(Task<T> reply) =>
        new(reply, Task.FromResult(new Metadata()), static () => Grpc.Core.Status.DefaultSuccess, static () => [], static () => { });
}
