using Colo.Contracts;
using Colo.Testing;

namespace Colo.Control.Tests.Execution;

public sealed class BufferSettingsTests
{
    [Fact, Trait("Run", "rare")]
    public async Task A_raised_limit_takes_no_memory_that_the_node_has_not_granted()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        await volume.UntilProtectedAsync();
        AgentUnderTest secondary = volume[volume.Record.Secondary];
        long granted = volume.Volume.Spec.Buffer.SizeLimit.Bytes, raised = 64L << 30;

        volume.Volume = volume.Volume with { Spec = volume.Volume.Spec with { Buffer = new() { SizeLimit = new(raised) } } };
        string changed = ReplicaSettings.Of(volume.Volume.Spec).Hash;
        await volume.UntilAsync(r => r.Seen.Replicas.All(n => n.SettingsHash == changed), "both agents have the new limit");
        // The primary stops first, so that the secondary stays in sync and reopens its buffer.
        await volume[volume.Record.Primary].KillAsync();
        await secondary.KillAsync();
        await secondary.StartAsync();

        StatusReply status = await secondary.Client.StatusAsync(new StatusRequest());
        (status.Volumes.Single().BufferLimitBytes, status.Node.BufferMemoryReservedBytes).ShouldBe((granted, granted));

        await volume[volume.Record.Primary].StartAsync();
        await volume.RestartControlPlaneAsync();
        await volume.UntilAsync(r => r.Status.Phase == VolumePhase.Protected, "protected again");
        volume.Intent = new() { Resync = secondary.Node };
        await volume.UntilAsync(_ => volume.Intent.Resync is null, "the resync has begun");

        status = await secondary.Client.StatusAsync(new StatusRequest());
        status.Volumes.Single().BufferLimitBytes.ShouldBe(raised, "a new buffer gets the new limit");
        status.Node.BufferMemoryReservedBytes.ShouldBeLessThanOrEqualTo(status.Node.BufferMemoryBytes);
    }
}
