using Colo.Agent.Csi;
using Colo.Contracts;
using Grpc.Core;

namespace Colo.Agent.Service;

public sealed partial class AgentService
{
    public override Task<SyncFilesystemReply> SyncFilesystem(SyncFilesystemRequest request, ServerCallContext context) =>
        HandleAsync(context, async () =>
        {
            string uid = PrepareParser.ParseUid(request.Uid);

            // An agent without CSI has no such service.
            if (context.GetHttpContext().RequestServices.GetService<StagedVolumes>() is { } staged)
            {
                await staged.SyncAsync(uid, context.CancellationToken);
            }

            return new SyncFilesystemReply();
        });

    public override Task<FreezeReport> FreezeFilesystem(FreezeFilesystemRequest request, ServerCallContext context) =>
        HandleAsync(context, () => Task.FromResult(
            context.GetHttpContext().RequestServices.GetService<StagedVolumes>()
                ?.Freeze(PrepareParser.ParseUid(request.Uid), request.FreezeId, request.EndsFreeze)
            ?? FilesystemFreeze.Failed("it has no mounted filesystem")));
}
