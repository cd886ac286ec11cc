using Colo.Blocks;
using Colo.Nbd.Client;

namespace Colo.Fronts;

/// <summary>A front's NBD connection to a primary on another node.</summary>
public sealed class RemoteLink : PrimaryLink
{
    private readonly NbdClientDevice device;

    /// <summary>Takes ownership of the device.</summary>
    public RemoteLink(NbdClientDevice device, PrimaryCache cache)
        : base(cache, device.LengthBytes)
    {
        this.device = device;
        device.StateChanged += (_, change) => Watch(change.To);
        Watch(device.State);
    }

    public override ValueTask<BlockStatus> SendAsync(in FrontRequest request) => request.SendTo(device);

    /// <summary>Leaves the connection's thread, which completes the command.</summary>
    public override async Task<bool> FenceAsync(GuestFence fence) =>
        await device.CheckpointAsync(fence.Argument).AsTask().ConfigureAwait(ConfigureAwaitOptions.ForceYielding) == BlockStatus.Ok;

    public override TimeSpan? ProbeSilence() => device.ProbeSilence();

    public override async ValueTask DisposeAsync()
    {
        await base.DisposeAsync();
        await device.DisposeAsync();
    }

    protected override void Abort() => device.Abort();

    private void Watch(NbdClientState state)
    {
        if (state is NbdClientState.Failed or NbdClientState.Closed)
        {
            End(device.LastError?.Message ?? $"the connection is {state}");
        }
    }
}
