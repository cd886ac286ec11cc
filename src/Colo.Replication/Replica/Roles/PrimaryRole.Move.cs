using Colo.Contracts;

namespace Colo.Replication;

public sealed partial class PrimaryRole
{
    /// <summary>The connection of the last move. The replica owns it.</summary>
    private ISecondaryConnection? nextConnection;

    internal Task MoveAsync(MoveStep step, PeerSpec peer, CancellationToken token) => MapFaultsAsync(() => step switch
    {
        MoveStep.Copy => BeginMoveAsync(peer, token),
        MoveStep.Bind => replica.BindNextAsync(peer.Node, token),
        _ => EndMoveAsync(peer.Node, token),
    });

    private async Task BeginMoveAsync(PeerSpec peer, CancellationToken token)
    {
        string? running = replica.Move?.Node;
        if (running == peer.Node)
        {
            // A second connection would cut the first.
            return;
        }

        if ((running is null ? replica.ReasonToDelayMoveTo(peer.Node) : $"the move to {running} has not ended") is { } reason)
        {
            throw new VolumeFaultException(VolumeFaultKind.Precondition, reason);
        }

        try
        {
            nextConnection = await environment.ConnectAsync(peer, uid, term.Value, token);
        }
        catch (SecondaryConnectionException e)
        {
            throw ConnectionFault(peer, e);
        }

        await replica.BeginMoveAsync(nextConnection, token);
        log.Attached(uid, term.Value, peer.Node, AttachMode.Full);
    }

    private Task EndMoveAsync(string recorded, CancellationToken token)
    {
        if (replica.Move?.Node == recorded && nextConnection is { } kept)
        {
            // The former connection is about to close. The status must not show that as the loss of the secondary.
            link.Attached(kept);
        }

        nextConnection = null;
        return replica.EndMoveAsync(recorded, token);
    }
}
