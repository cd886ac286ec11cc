using Colo.Blocks;

namespace Colo.Nbd.Client;

/// <summary>
/// An export as a copy for a <see cref="RedundantDevice"/>. A read fails with IoError only if the server has said so, and with Shutdown if
/// the connection is lost. All requests fail when the token is cancelled.
/// </summary>
public sealed class RemoteCopy(NbdClientDevice device, CancellationToken token) : ForwardingBlockDevice(device)
{
    private readonly CancellationTokenRegistration abort = token.Register(device.Abort);

    public override async ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination)
    {
        BlockStatus status = await device.ReadAsync(offsetBytes, destination);
        return status == BlockStatus.IoError && device.State != NbdClientState.Connected ? BlockStatus.Shutdown : status;
    }

    public override async ValueTask DisposeAsync()
    {
        await abort.DisposeAsync();
        await base.DisposeAsync();
    }
}
