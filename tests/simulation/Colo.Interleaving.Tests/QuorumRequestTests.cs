using System.Threading.Tasks.Sources;
using Colo.Blocks;
using Colo.Replication;

namespace Colo.Interleaving.Tests;

public sealed class QuorumRequestTests
{
    private static readonly (BlockStatus Local, BlockStatus Remote)[] Requests =
        [(BlockStatus.Ok, BlockStatus.Ok), (BlockStatus.Ok, BlockStatus.IoError), (BlockStatus.NoSpace, BlockStatus.Ok)];

    [Fact]
    public void A_request_is_answered_once_and_after_both_children_also_when_it_is_used_again() =>
        Interleavings.Explore(maxPreemptions: 3, () =>
        {
            Answer[] local = [.. Requests.Select(request => new Answer(request.Local))];
            Answer[] remote = [.. Requests.Select(request => new Answer(request.Remote))];
            Owner owner = new();
            QuorumRequest request = new(new Quorum(local: null!, peers: null!, owner, TimeProvider.System));
            return [WriteAsync, () => AnswerAsync(local), () => AnswerAsync(remote)];

            async Task WriteAsync()
            {
                for (int i = 0; i < Requests.Length; i++)
                {
                    request.Begin(guest: null!, RequestKind.Write, new(0, 512), RequestFlags.None, default, timestamp: 1);
                    request.Forward(remote[i].Task);
                    // As in the product, the caller goes on inside the later of the two answers.
                    BlockStatus status = await request.Run(local[i].Task).ConfigureAwait(false);
                    (local[i].IsGiven && remote[i].IsGiven).ShouldBeTrue("answered before a child was");
                    owner.Judged.ShouldBe(i + 1);
                    status.ShouldBe(Requests[i].Local != BlockStatus.Ok ? Requests[i].Local : Requests[i].Remote);
                    request.ForwardedAt.ShouldBe(0);
                }
            }
        }).ShouldBeGreaterThan(1000);

    [Fact]
    public async Task A_bug_after_the_answer_of_a_further_peer_reaches_the_owner_and_the_request_ends()
    {
        Owner owner = new();
        QuorumRequest request = new(new Quorum(local: null!, peers: null!, owner, TimeProvider.System));
        PeerReplica next = new(link: null!, new(AttachMode.None, AttachPlan.Move, Peer: null), 4096, lineage: null, TimeProvider.System);
        request.Begin(guest: null!, RequestKind.Write, new(0, 512), RequestFlags.None, default, timestamp: 1);
        request.Forward(new(BlockStatus.Ok));

        await request.ForwardToNextAsync(next, new(BlockStatus.IoError));

        owner.Bug.ShouldBeOfType<NotSupportedException>();
        await request.Run(new(BlockStatus.Ok));
        owner.Judged.ShouldBe(1);
    }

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

        public void HandleBug(Exception bug) => Bug = bug;

        public bool TryAcknowledge(QuorumRequest request)
        {
            Judged++;
            return request is { Local: BlockStatus.Ok, Remote: BlockStatus.Ok };
        }

        public void HandleFailureOf(PeerReplica next, QuorumRequest request, BlockStatus status) => throw new NotSupportedException();

        public void HandleFailedOrLate(QuorumRequest request) =>
            request.Finish(request.Local != BlockStatus.Ok ? request.Local : request.Remote);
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
