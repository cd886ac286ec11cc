using Colo.Contracts;

namespace Colo.Control.Tests.Execution;

public sealed class OlderContentTests
{
    [Fact]
    public async Task The_status_says_when_a_resync_drops_the_older_content_of_the_secondary()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        Change(spec => spec with { Buffer = spec.Buffer with { SizeLimit = new ByteQuantity(4 << 20) } });
        await volume.UntilAsync(
            r =>
            {
                HasDropped(r).ShouldBeFalse("a new copy has no older content");
                return r.Status.Phase == VolumePhase.Protected;
            },
            "protected");
        await Guest.WriteAsync(volume.GuestUri(), 0x5a, lengthMebibytes: 16);
        LimitResync(bytesPerSecond: 4 << 20);
        await volume.UntilAsync(r => r.Plan is { State: VolumeState.Protected, Actions.Count: 0 }, "the limit applies");

        volume.Intent = new() { Resync = volume.Record.Secondary };

        await volume.UntilAsync(HasDropped, "the buffer overflows");
        LimitResync(bytesPerSecond: 0);
        HasDropped(await volume.UntilProtectedAsync()).ShouldBeFalse();

        void LimitResync(long bytesPerSecond) => Change(spec => spec with { Resync = new() { MaxBytesPerSecond = bytesPerSecond } });

        void Change(Func<ReplicatedVolumeSpec, ReplicatedVolumeSpec> change) =>
            volume.Volume = volume.Volume with { Spec = change(volume.Volume.Spec) };
    }

    private static bool HasDropped(VolumeOutcome outcome) =>
        outcome.Status.Errors.Any(e => e.Name == VolumeStatusBuilder.OlderContentDropped);
}
