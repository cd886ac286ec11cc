using System.Globalization;
using Colo.Contracts;
using Colo.Control;
using Colo.Testing.Local;

namespace Colo.Benchmarks.Stacks;

/// <summary>
/// Two agents set up by `coloctl local`, replicating over a unix socket.
/// Checkpoints use gRPC, so that coloctl's startup is not measured.
/// </summary>
internal sealed class ColoReplicatedStack : IReplicatedStack
{
    private readonly ColoLocal local;
    private readonly AgentConnection primary;
    private readonly AgentConnection secondary;
    private readonly VolumeRef volume;

    private ColoReplicatedStack(ColoLocal local, AgentConnection primary, AgentConnection secondary, VolumeRef volume)
    {
        this.local = local;
        this.primary = primary;
        this.secondary = secondary;
        this.volume = volume;
        Target = new NbdTarget(local.GuestSocket, local.GuestExport);
        ServerPids = [local.AgentPid(local.Primary), local.AgentPid(local.Secondary)];
    }

    public required string Name { get; init; }

    public required bool HasCheckpoints { get; init; }

    public NbdTarget Target { get; }

    public IReadOnlyList<int> ServerPids { get; }

    public bool NeedsStoppedGuest => false;

    public static async Task<ColoReplicatedStack> LaunchAsync(StackPlace place, string name, bool hasCheckpoints)
    {
        // No periodic checkpoints. The buffer is in memory, like QEMU's.
        ColoLocal local = await ColoLocal.UpAsync(place.Directory, place.LengthBytes, string.Create(
            CultureInfo.InvariantCulture,
            $$"""
              buffer: {medium: Memory, sizeLimit: {{Math.Max(place.LengthBytes * 3 >> 20, 64)}}Mi}
              checkpoint: {{(hasCheckpoints ? "{interval: 0}" : "{}")}}
              failover: {policy: Manual, recoveryPoint: LatestWrite}
            """));
        AgentConnection primary = new("unix:" + Path.Combine(local.RunDirectory, local.Primary, "grpc.sock"));
        VolumeStatus status = (await primary.Client.StatusAsync(new StatusRequest())).Volumes.Single();
        return new ColoReplicatedStack(
            local,
            primary,
            new AgentConnection("unix:" + Path.Combine(local.RunDirectory, local.Secondary, "grpc.sock")),
            new VolumeRef { Uid = status.Uid, Term = status.Term })
        {
            Name = name,
            HasCheckpoints = hasCheckpoints,
        };
    }

    public Task CheckpointAsync() =>
        HasCheckpoints ? primary.Client.CheckpointAsync(new CheckpointRequest { Volume = volume }).ResponseAsync : Task.CompletedTask;

    public async Task ResyncAsync()
    {
        await local.CtlAsync("resync", "--node", local.Secondary);
        await local.WaitAsync("--for", "Protected");
    }

    public long BufferBytes() => secondary.Client.Status(new StatusRequest { Uid = volume.Uid }).Volumes.Single().BufferedBytes;

    public async ValueTask DisposeAsync()
    {
        primary.Dispose();
        secondary.Dispose();
        await local.DisposeAsync();
    }
}
