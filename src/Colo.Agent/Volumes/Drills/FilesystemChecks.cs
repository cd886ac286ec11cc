using Colo.Agent.Options;
using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Agent.Volumes;

/// <summary>Serves the call CheckFilesystem. One check runs at a time, which bounds the memory of the checkers.</summary>
public sealed class FilesystemChecks(PeerClients clients, AgentOptions options, ILogger<FilesystemChecks> log) : IDisposable
{
    private readonly SemaphoreSlim turn = new(1, 1);

    /// <exception cref="IOException">The check has no result.</exception>
    public async Task<CheckFilesystemReply> RunAsync(CheckFilesystemRequest request, CancellationToken token)
    {
        using SemaphoreHold hold = await SemaphoreHold.TakeAsync(turn, token);
        await using IBlockDevice snapshot = await request.Snapshot.OpenAsync(changesSince: null, clients.OptionsFor, token);
        Confinement confinement = Confinement.OfThisProcess with { SharesRoot = options.Source.SharedRoot };
        return await new FilesystemCheck(snapshot, confinement, log).RunAsync(request, token);
    }

    public void Dispose() => turn.Dispose();
}
