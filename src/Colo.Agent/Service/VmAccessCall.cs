using Colo.Contracts;
using Grpc.Core;

namespace Colo.Agent.Service;

/// <summary>Relays a user's session between the operator and a VM's keeper.</summary>
internal static class VmAccessCall
{
    public static async Task RelayAsync(
        string socketDirectory, IAsyncStreamReader<VmChunk> requests, IServerStreamWriter<VmChunk> replies, CancellationToken token)
    {
        if (!await requests.MoveNext(token) || requests.Current.Target is not { Token: > 0 } target
            || !VolumeRules.IsName(target.VmUid) || !VmAccessApi.Channels.Contains(target.Channel))
        {
            throw new RpcException(new(StatusCode.InvalidArgument, "the first message needs a target with vm_uid, token and channel"));
        }

        await using Stream keeper = await ConnectAsync(new(socketDirectory, target.VmUid, target.Token), target.Channel, token);
        await replies.WriteAsync(new(), token);
        using CancellationTokenSource end = CancellationTokenSource.CreateLinkedTokenSource(token);
        Task[] copies = [ByteRelay.CopyAsync(requests, keeper, null, end.Token), ByteRelay.CopyAsync(keeper, replies, null, end.Token)];
        await Task.WhenAny(copies);
        await end.CancelAsync();
        await Task.WhenAll(copies);
    }

    private static async Task<Stream> ConnectAsync(VmDirectory directory, VmChannel channel, CancellationToken token)
    {
        try
        {
            return await VmAccessSocket.ConnectAsync(directory, channel, token);
        }
        catch (IOException e)
        {
            throw new RpcException(new(StatusCode.FailedPrecondition, e.Message));
        }
    }
}
