using System.Threading.Tasks.Sources;
using Colo.Blocks;
using Colo.Replication;

namespace Colo.Interleaving.Tests;

public sealed class QuorumRequestTests
{
    private static readonly OwnedTasks Tasks = new(NullObserver.Instance);

    private static readonly (BlockStatus Local, BlockStatus Remote)[] Requests =
        [(BlockStatus.Ok, BlockStatus.Ok), (BlockStatus.Ok, BlockStatus.IoError), (BlockStatus.NoSpace, BlockStatus.Ok)];

    [Theory]
    [InlineData(nameof(LocalStart.AtOnce))]
    [InlineData(nameof(LocalStart.AfterForward))]
    [InlineData(nameof(LocalStart.AfterIntent))]
    public void A_request_is_answered_once_and_after_both_children_also_when_it_is_used_again(string order) =>
        Interleavings.Explore(maxPreemptions: 3, () =>
        {
            LocalStart start = Enum.Parse<LocalStart>(order);
            Answer[] local = [.. Requests.Select(request => new Answer(request.Local))];
            Answer[] remote = [.. Requests.Select(request => new Answer(request.Remote))];
            Answer[] intents = [.. Requests.Select(_ => new Answer(BlockStatus.Ok))];
            Owner owner = new();
            Child disk = new(offset => local[offset].Task), link = new(offset => remote[offset].Task, offset => intents[offset].Task);
            QuorumRequest request = new(new Quorum(disk, new(Tasks, _ => { }), owner, TimeProvider.System), disk, TimeProvider.System);
            PeerReplica peer = PeerOf(link);
            Answer[] replies =
                start == LocalStart.AfterIntent ? [.. intents.Zip(remote, (a, b) => new[] { a, b }).SelectMany(r => r)] : remote;
            return [WriteAsync, () => AnswerAsync(local), () => AnswerAsync(replies)];

            async Task WriteAsync()
            {
                for (int i = 0; i < Requests.Length; i++)
                {
                    request.Begin(guest: null!, RequestKind.Write, new(i, 512), default, RequestFlags.None, default).Forward([peer], start);
                    // As in the product, the caller goes on inside the later of the two answers.
                    BlockStatus status = await request.Run().ConfigureAwait(false);
                    bool isSkipped = start == LocalStart.AfterForward && Requests[i].Remote != BlockStatus.Ok;
                    ((isSkipped || local[i].IsGiven) && remote[i].IsGiven).ShouldBeTrue("answered before a child was");
                    disk.Written.Contains(i).ShouldBe(!isSkipped);
                    owner.Judged.ShouldBe(i + 1);
                    status.ShouldBe(Requests[i].Local != BlockStatus.Ok ? Requests[i].Local : Requests[i].Remote);
                    request.ForwardedAt(peer).ShouldBe(0);
                }
            }
        }).ShouldBeGreaterThan(100);

    [Fact]
    public async Task A_bug_after_the_answer_of_a_further_peer_reaches_the_owner_and_the_request_ends()
    {
        Owner owner = new();
        Child healthy = new(_ => new(BlockStatus.Ok)), failing = new(_ => new(BlockStatus.IoError));
        QuorumRequest request = new(new Quorum(healthy, new(Tasks, _ => { }), owner, TimeProvider.System), healthy, TimeProvider.System);
        PeerReplica further = PeerOf(failing);
        request.Begin(guest: null!, RequestKind.Write, new(0, 512), default, RequestFlags.None, default);

        request.Forward([PeerOf(healthy), further], LocalStart.AtOnce);

        owner.Bug.ShouldBeOfType<NotSupportedException>();
        further.Excused.SetResult(false);
        (await request.Run()).ShouldBe(BlockStatus.IoError);
        owner.Judged.ShouldBe(1);
    }

    [Fact]
    public void The_local_disk_gets_a_write_once_and_only_after_both_peers_have_confirmed_it() =>
        Interleavings.Explore(maxPreemptions: 3, () =>
        {
            Answer[] remote = [new(BlockStatus.Ok), new(BlockStatus.Ok)];
            Owner owner = new();
            Child disk = new(_ => new(remote.All(answer => answer.IsGiven) ? BlockStatus.Ok : BlockStatus.IoError));
            QuorumRequest request = new(new Quorum(disk, new(Tasks, _ => { }), owner, TimeProvider.System), disk, TimeProvider.System);
            PeerReplica[] peers = [.. remote.Select(answer => PeerOf(new(_ => answer.Task)))];
            return [WriteAsync, () => AnswerAsync(remote[..1]), () => AnswerAsync(remote[1..])];

            async Task WriteAsync()
            {
                request.Begin(guest: null!, RequestKind.Write, new(0, 512), default, RequestFlags.None, default);
                request.Forward(peers, LocalStart.AfterForward);
                (await request.Run().ConfigureAwait(false), disk.Written.Count, owner.Judged).ShouldBe((BlockStatus.Ok, 1, 1));
            }
        }).ShouldBeGreaterThan(10);

    private static PeerReplica PeerOf(Child link) => new(
        link,
        new(AttachMode.None, AttachPlan.Equal, Peer: null),
        new(TimeSpan.MaxValue, TimeProvider.System, IsRecordedInSync: () => true, Expired: () => { }),
        Tasks);

    private static Task AnswerAsync(Answer[] answers)
    {
        foreach (Answer answer in answers)
        {
            answer.Give();
        }

        return Task.CompletedTask;
    }

    private sealed class Owner : IQuorumOwner
    {
        public int Judged { get; private set; }

        public Exception? Bug { get; private set; }

        public bool IsQuick(QuorumRequest request) => throw new NotSupportedException();

        public void HandleBug(Exception bug) => Bug = bug;

        public bool TryAcknowledge(QuorumRequest request)
        {
            Judged++;
            return request is { Local: BlockStatus.Ok, Remote: BlockStatus.Ok };
        }

        public Task<bool> HandleFailureOfAsync(PeerReplica peer, QuorumRequest request, BlockStatus status) =>
            throw new NotSupportedException();

        public ValueTask<BlockStatus> RepeatAsync(QuorumRequest request) => throw new NotSupportedException();

        public void HandleFailedOrLate(QuorumRequest request) =>
            request.Finish(request.Local != BlockStatus.Ok ? request.Local : request.Remote);
    }

    /// <summary>A disk or a link. Its answers are selected by the offset.</summary>
    private sealed class Child(Func<long, ValueTask<BlockStatus>> write, Func<long, ValueTask<BlockStatus>>? intent = null)
        : ForwardingBlockDevice(null!), IReplicationLink
    {
        public List<long> Written { get; } = [];

        public string PeerNode => "b";

        public bool CarriesCheckpoints => false;

        public override ValueTask<BlockStatus> WriteAsync(long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = default)
        {
            Written.Add(offsetBytes);
            return write(offsetBytes);
        }

        public ValueTask<BlockStatus> SendIntentAsync(BlockRange range) => intent!(range.Offset);

        public ValueTask<BlockStatus> CheckpointAsync(long epoch) => throw new NotSupportedException();
    }

    /// <summary>A result that a disk or connection completes later, on its own thread.</summary>
    private sealed class Answer(BlockStatus status) : IValueTaskSource<BlockStatus>
    {
        private ManualResetValueTaskSourceCore<BlockStatus> source;

        public bool IsGiven { get; private set; }

        public ValueTask<BlockStatus> Task => new(this, source.Version);

        public void Give()
        {
            Interleavings.Point();
            IsGiven = true;
            source.SetResult(status);
        }

        public BlockStatus GetResult(short token) => source.GetResult(token);

        public ValueTaskSourceStatus GetStatus(short token) => source.GetStatus(token);

        public void OnCompleted(Action<object?> continuation, object? state, short token, ValueTaskSourceOnCompletedFlags flags) =>
            source.OnCompleted(continuation, state, token, flags);
    }
}
