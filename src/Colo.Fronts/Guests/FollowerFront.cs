using Colo.Blocks;
using Colo.Nbd.Server;
using Colo.Replication;

namespace Colo.Fronts;

/// <summary>
/// The disk of one connection of a secondary VM. It is the VM's view while the VM follows, and a <see cref="GuestFront"/> after the VM has
/// taken over. If the follower ends instead, the connection stays open and answers EIO.
/// </summary>
internal sealed class FollowerFront : RequestDevice, IClientDevice
{
    private readonly GuestEndpoint endpoint;
    private readonly INbdClientConnection client;
    private readonly Follower follower;
    private readonly IClientDevice view;
    private readonly CancellationTokenSource ending = new(); // never disposed: it holds no timer

    /// <summary>Completes with null if the follower or the connection has ended.</summary>
    private readonly Task<GuestFront?> promoted;

    public FollowerFront(GuestEndpoint endpoint, INbdClientConnection client, Follower follower)
    {
        (this.endpoint, this.client, this.follower, view) = (endpoint, client, follower, follower.OpenView());
        promoted = OpenWhenPromotedAsync(ending.Token);
    }

    public override long LengthBytes => view.LengthBytes;

    public override DeviceCapabilities Capabilities => CapabilitiesOf(view);

    /// <summary>The view ignores a discard, but the same connection should be able to discard after the promotion.</summary>
    public static DeviceCapabilities CapabilitiesOf(IBlockDevice view) => view.Capabilities with { CanDiscard = true };

    public void End()
    {
        view.End();
        ending.Cancel();
    }

    protected override ValueTask<BlockStatus> Execute(in FrontRequest request) =>
        promoted is { IsCompletedSuccessfully: true, Result: { } guest } ? request.SendTo(guest) : ExecuteSlowAsync(request);

    private async ValueTask<BlockStatus> ExecuteSlowAsync(FrontRequest request)
    {
        if (follower.State == FollowerState.Following)
        {
            BlockStatus status = await request.SendTo(view);
            if (status is BlockStatus.Ok or BlockStatus.NotSupported)
            {
                return status;
            }

            // The primary VM got no such error, so the two VMs differ now. After a takeover, the promoted disk repeats the request.
            follower.Leave($"a request to its view failed: {status}");
        }

        return await promoted is { } guest ? await request.SendTo(guest) : await endpoint.FailAsync(client, BlockStatus.IoError);
    }

    /// <summary>Does not wait for a request, so that the guest notices a rollback that happens while it is idle.</summary>
    private async Task<GuestFront?> OpenWhenPromotedAsync(CancellationToken token)
    {
        try
        {
            if (await follower.Outcome.WaitAsync(token) is not null && !follower.HasBegunPromotion)
            {
                return null;
            }

            GuestFront guest = await GuestFront.OpenAsync(endpoint, client, isInHandshake: false, token);
            token.Register(guest.End);
            return guest;
        }
        catch (IOException e)
        {
            // The promotion failed, but may still be completed. The VM reconnects, and is served only in that case.
            endpoint.Node.Log.GuestDisconnected(endpoint.Volume.Uid, e.Message);
            client.Abort();
            return null;
        }
        catch (OperationCanceledException)
        {
            return null;
        }
    }
}
