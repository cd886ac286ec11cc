using Colo.Contracts;
using Colo.Control;
using Colo.Testing.Local;

namespace Colo.Benchmarks.Stacks;

/// <summary>Takes snapshots of a local volume through gRPC, so that the startup of coloctl is not measured.</summary>
internal sealed class AgentSnapshots(ColoLocal local) : IDisposable
{
    private readonly AgentConnection primary = new("unix:" + Path.Combine(local.RunDirectory, local.Primary, "grpc.sock"));
    private readonly AgentConnection secondary = new("unix:" + Path.Combine(local.RunDirectory, local.Secondary, "grpc.sock"));

    public async Task TakeAsync()
    {
        VolumeStatus volume = await VolumeAsync();
        SnapshotIdentity snapshot = new()
        {
            Id = SnapshotIdentity.IdOf(Random.Shared.NextInt64()),
            Owner = Guid.NewGuid().ToString(),
            TimeUnixMilliseconds = DateTimeOffset.UtcNow.ToUnixTimeMilliseconds(),
        };
        (AgentConnection, CutStep)[] steps =
        [
            (secondary, CutStep.Prepare), (primary, CutStep.Prepare), (primary, CutStep.Switch),
            (primary, CutStep.Complete), (secondary, CutStep.Complete),
        ];
        foreach ((AgentConnection agent, CutStep step) in steps)
        {
            await agent.Client.CutSnapshotAsync(
                new CutSnapshotRequest { Uid = volume.Uid, Term = volume.Term, Step = step, Snapshot = snapshot, WithSecondary = true });
        }
    }

    /// <summary>Returns the space that the newest snapshot takes on the secondary.</summary>
    public async Task<long> UsedBytesAsync() =>
        (await secondary.Client.ListSnapshotsAsync(new ListSnapshotsRequest { Uid = (await VolumeAsync()).Uid })).Snapshots[^1].UsedBytes;

    /// <summary>Waits until both copies have merged their deleted snapshots.</summary>
    public async Task WaitForLayersAsync(int count)
    {
        ListSnapshotsRequest request = new() { Uid = (await VolumeAsync()).Uid };
        foreach (AgentConnection agent in (AgentConnection[])[primary, secondary])
        {
            while ((await agent.Client.ListSnapshotsAsync(request)).Snapshots.Count > count)
            {
                await Task.Delay(TimeSpan.FromMilliseconds(200));
            }
        }
    }

    public void Dispose()
    {
        primary.Dispose();
        secondary.Dispose();
    }

    private async Task<VolumeStatus> VolumeAsync() => (await primary.Client.StatusAsync(new StatusRequest())).Volumes.Single();
}
