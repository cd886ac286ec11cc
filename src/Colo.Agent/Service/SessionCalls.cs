using Colo.Agent.Volumes;
using Colo.Contracts;
using Grpc.Core;

namespace Colo.Agent.Service;

/// <summary>Relays a user's session between the operator and a VM's keeper, a snapshot or a fill.</summary>
internal sealed class SessionCalls(IAsyncStreamReader<VmChunk> requests, IServerStreamWriter<VmChunk> replies)
{
    public async Task RelayVmAsync(string socketDirectory, CancellationToken token)
    {
        if (!await requests.MoveNext(token) || requests.Current.Target is not { Token: > 0 } target
            || !VolumeRules.IsName(target.VmUid) || target.Channel == VmChannel.Unspecified || !Enum.IsDefined(target.Channel))
        {
            throw new RpcException(new(StatusCode.InvalidArgument, "the first message needs a target with vm_uid, token and channel"));
        }

        await ExplainedAsync(async () =>
        {
            await using Stream keeper =
                await VmAccessSocket.ConnectAsync(new(socketDirectory, target.VmUid, target.Token), target.Channel, token);
            await RelayAsync(keeper, token);
        });
    }

    public async Task RelaySnapshotAsync(SnapshotSessions sessions, CancellationToken token)
    {
        if (!await requests.MoveNext(token) || requests.Current.Snapshot is not { Address.Length: > 0, Export.Length: > 0 } location)
        {
            throw new RpcException(new(StatusCode.InvalidArgument, "the first message needs a snapshot with address and export"));
        }

        await ExplainedAsync(() => sessions.RunAsync(location, disk => RelayAsync(disk, token), token));
    }

    public async Task RelayUploadAsync(VolumeFiller filler, CancellationToken token)
    {
        if (!await requests.MoveNext(token) || requests.Current.UploadUid is not { Length: > 0 } uid)
        {
            throw new RpcException(new(StatusCode.InvalidArgument, "the first message needs upload_uid"));
        }

        await ExplainedAsync(async () =>
        {
            await using Stream fill = filler.ConnectUpload(uid);
            await RelayAsync(fill, token);
        });
    }

    private static async Task ExplainedAsync(Func<Task> session)
    {
        try
        {
            await session();
        }
        catch (IOException e)
        {
            throw new RpcException(new(StatusCode.FailedPrecondition, e.Message));
        }
    }

    private async Task RelayAsync(Stream server, CancellationToken token)
    {
        await replies.WriteAsync(new(), token);
        using CancellationTokenSource end = CancellationTokenSource.CreateLinkedTokenSource(token);
        Task[] copies = [ByteRelay.CopyAsync(requests, server, null, end.Token), ByteRelay.CopyAsync(server, replies, null, end.Token)];
        await Task.WhenAny(copies);
        await end.CancelAsync();
        await Task.WhenAll(copies);
    }
}
