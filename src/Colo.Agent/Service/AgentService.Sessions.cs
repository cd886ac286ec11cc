using Colo.Agent.Volumes;
using Colo.Contracts;
using Grpc.Core;

namespace Colo.Agent.Service;

public sealed partial class AgentService
{
    public override async Task ConnectVm(
        IAsyncStreamReader<VmChunk> requestStream, IServerStreamWriter<VmChunk> responseStream, ServerCallContext context)
    {
        using CancellationTokenSource end = EndOfSession(context);
        await new SessionCalls(requestStream, responseStream).RelayVmAsync(options.SocketDirectory, end.Token);
    }

    public override async Task ServeSnapshot(
        IAsyncStreamReader<VmChunk> requestStream, IServerStreamWriter<VmChunk> responseStream, ServerCallContext context)
    {
        using CancellationTokenSource end = EndOfSession(context);
        await new SessionCalls(requestStream, responseStream)
            .RelaySnapshotAsync(context.GetHttpContext().RequestServices.GetRequiredService<SnapshotSessions>(), end.Token);
    }

    public override async Task Upload(
        IAsyncStreamReader<VmChunk> requestStream, IServerStreamWriter<VmChunk> responseStream, ServerCallContext context)
    {
        using CancellationTokenSource end = EndOfSession(context);
        await new SessionCalls(requestStream, responseStream).RelayUploadAsync(filler, end.Token);
    }

    public override async Task<CheckFilesystemReply> CheckFilesystem(CheckFilesystemRequest request, ServerCallContext context)
    {
        if (request.Snapshot is not { Address.Length: > 0, Export.Length: > 0 })
        {
            throw new RpcException(new(StatusCode.InvalidArgument, "the request needs a snapshot with address and export"));
        }

        using CancellationTokenSource end = EndOfSession(context);
        try
        {
            return await context.GetHttpContext().RequestServices.GetRequiredService<FilesystemChecks>().RunAsync(request, end.Token);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or OperationCanceledException)
        {
            throw new RpcException(new(StatusCode.FailedPrecondition, end.IsCancellationRequested ? "the agent is stopping" : e.Message));
        }
    }

    /// <summary>An open session must not delay the shutdown, because the guests wait for the restart.</summary>
    private CancellationTokenSource EndOfSession(ServerCallContext context) =>
        CancellationTokenSource.CreateLinkedTokenSource(context.CancellationToken, lifetime.ApplicationStopping);
}
