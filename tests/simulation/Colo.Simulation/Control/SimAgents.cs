using Colo.Contracts;
using Colo.Control;
using Colo.Simulation.Engine;
using Colo.Simulation.World;
using Grpc.Core;

namespace Colo.Simulation.Control;

/// <summary>Polls every agent over the simulated network.</summary>
internal sealed class SimAgents(SimProcess process, string node, SimWorld world) : IAgents
{
    private static readonly TimeSpan AnswerBound = TimeSpan.FromSeconds(1);

    private readonly SimCalls calls = new(process, node, world);
    private readonly SortedDictionary<string, (long At, bool Stopping)> heard = new(StringComparer.Ordinal);
    private readonly long started = process.Time.GetTimestamp();

    public bool AnnouncesChanges => false;

    public IReadOnlyCollection<string> NodesOf(string uid) => [.. world.Machines.Select(m => m.Node)];

    public IReadOnlyCollection<string> NodesWithFrontOf(string uid) => world.Profile.Users == UserKind.Pods ? NodesOf(uid) : [];

    public async Task<IReadOnlyList<ObservedAgent>> LookAsync(string uid, IReadOnlyCollection<string> nodes, CancellationToken token) =>
        [.. (await Task.WhenAll(nodes.Select(n => LookAsync(uid, n, token)))).Select(s => world.Mutant.Change(s))];

    public Task<IReadOnlyList<ObservedAgent>> PollAsync(string uid, IReadOnlyCollection<string> nodes, CancellationToken token) =>
        LookAsync(uid, nodes, token);

    public Contracts.Agent.AgentClient Client(string other) => calls.To(other);

    private async Task<ObservedAgent> LookAsync(string uid, string other, CancellationToken token)
    {
        try
        {
            StatusReply reply = await calls.CallAsync<StatusReply>(other, new StatusRequest { Uid = uid }, AnswerBound, token);
            heard[other] = (process.Time.GetTimestamp(), reply.Node.Stopping);
            VolumeStatus? volume = reply.Volumes.FirstOrDefault(v => v.Uid == uid);
            return new(other, TimeSpan.Zero, null, reply.Node, volume)
            {
                WasStopping = reply.Node.Stopping,
                Front = reply.Node.Fronts.FirstOrDefault(),
            };
        }
        catch (RpcException)
        {
            TimeSpan silent = process.Time.GetElapsedTime(heard.TryGetValue(other, out (long At, bool Stopping) last) ? last.At : started);
            return new(other, silent > TimeSpan.Zero ? silent : TimeSpan.FromTicks(1), null, null, null) { WasStopping = last.Stopping };
        }
    }
}
