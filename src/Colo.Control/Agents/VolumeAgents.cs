using Colo.Contracts;
using Grpc.Core;

namespace Colo.Control;

/// <summary>
/// The agents as some volumes may see and call them. A replica or a front that has one of their UIDs under other names is invisible, and
/// its node is not called. The agent checks the same again.
/// </summary>
public sealed class VolumeAgents(IAgents all, params IReadOnlyList<VolumeId> volumes) : IAgents
{
    public bool AnnouncesChanges => all.AnnouncesChanges;

    public bool NodesAreClaims => all.NodesAreClaims;

    public IReadOnlyCollection<string> NodesOf(string uid) => [.. all.NodesOf(uid).Where(node => RivalledOn(node) is null)];

    public IReadOnlyCollection<string> NodesWithFrontOf(string uid) => all.NodesWithFrontOf(uid);

    public async Task<IReadOnlyList<ObservedAgent>> LookAsync(string uid, IReadOnlyCollection<string> nodes, CancellationToken token) =>
        WithoutForeign(uid, await all.LookAsync(uid, nodes, token));

    public async Task<IReadOnlyList<ObservedAgent>> PollAsync(string uid, IReadOnlyCollection<string> nodes, CancellationToken token) =>
        WithoutForeign(uid, await all.PollAsync(uid, nodes, token));

    public Contracts.Agent.AgentClient Client(string node) => RivalledOn(node) is { } volume
        ? throw new RpcException(new(StatusCode.NotFound, volume.RefusalOn(node)))
        : all.Client(node).For(volumes);

    private VolumeId? RivalledOn(string node) =>
        volumes.FirstOrDefault(own => all.LastReport(node, own.Uid) is { } copy && own.IsForeign(copy.Namespace, copy.Name));

    private ObservedAgent[] WithoutForeign(string uid, IReadOnlyList<ObservedAgent> agents)
    {
        VolumeId own = volumes.First(volume => volume.Uid == uid);
        return
        [
            .. agents.Select(agent => agent with
            {
                Volume = agent.Volume is { } copy && !own.IsForeign(copy.Namespace, copy.Name) ? copy : null,
                Front = agent.Front is { } front && !own.IsForeign(front.Namespace, front.Name) ? front : null,
            }),
        ];
    }
}
