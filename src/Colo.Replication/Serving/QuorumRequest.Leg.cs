using System.Runtime.CompilerServices;
using Colo.Blocks;

namespace Colo.Replication;

internal sealed partial class QuorumRequest
{
    /// <summary>The way of a request to one peer and back.</summary>
    private sealed class Leg
    {
        private readonly QuorumRequest request;
        private readonly Action onAnswer;
        private readonly Action onIntent;
        private ConfiguredValueTaskAwaitable<BlockStatus>.ConfiguredValueTaskAwaiter answer;
        private ConfiguredValueTaskAwaitable<BlockStatus>.ConfiguredValueTaskAwaiter intent;
        private long forwardedAt;

        public Leg(QuorumRequest request) => (this.request, onAnswer, onIntent) = (request, Answered, IntentAnswered);

        public PeerReplica? Peer { get; private set; }

        public long ForwardedAt => Volatile.Read(ref forwardedAt);

        public void Send(PeerReplica? peer)
        {
            Peer = peer;
            Volatile.Write(ref forwardedAt, request.BegunAt);
            bool hasIntent = request.localStart == LocalStart.AfterIntent;
            if (hasIntent)
            {
                intent = peer!.Link.SendIntentAsync(request.Range).ConfigureAwait(false).GetAwaiter();
            }

            ValueTask<BlockStatus> sent = peer is null ? new(BlockStatus.Shutdown)
                : request is { hasSeveralPeers: true, Kind: RequestKind.Zero }
                    ? ZeroFallback.WriteZeroesAsync(peer.Link, request.Range, request.Flags)
                : request.SendTo(peer.Link);
            answer = sent.ConfigureAwait(false).GetAwaiter();
            if (request.Kind != RequestKind.Flush)
            {
                peer?.CountChange();
            }

            Take(ref answer, onAnswer);
            if (hasIntent)
            {
                Take(ref intent, onIntent);
            }
        }

        private void Answered()
        {
            BlockStatus status = request.StatusOf(ref answer);
            Peer?.NoteAnswer();
            Volatile.Write(ref forwardedAt, 0);
            if (status != BlockStatus.Ok && request.hasSeveralPeers)
            {
                _ = AwaitExcuseAsync(status, request.RemoteAnswered);
            }
            else
            {
                request.RemoteAnswered(status);
            }
        }

        private void IntentAnswered()
        {
            BlockStatus status = request.StatusOf(ref intent);
            if (status != BlockStatus.Ok && request.hasSeveralPeers)
            {
                _ = AwaitExcuseAsync(status, request.Confirmed);
            }
            else
            {
                request.Confirmed(status);
            }
        }

        /// <summary>The failure counts only if the primary loses all its peers.</summary>
        private async Task AwaitExcuseAsync(BlockStatus failure, Action<BlockStatus> next)
        {
            Task<bool> excused = Peer!.Excused.Task;
            request.RunOrStop(() => excused = request.quorum.Owner.HandleFailureOfAsync(Peer, request, failure));
            bool isExcused = await excused;
            request.RunOrStop(() => next(isExcused ? BlockStatus.Ok : failure));
        }
    }
}
