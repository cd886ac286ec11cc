using Colo.Contracts;
using static Colo.Agent.Tests.AgentPair;

namespace Colo.Agent.Tests;

/// <summary>The primary's agent is stopped in order, and a failover to the last checkpoint follows.</summary>
public class ShutdownTests
{
    private const byte AtCheckpoint = 0x11;
    private const byte Latest = 0x22;

    [Theory]
    [InlineData("{}")]
    [InlineData("""{"checkpoint":{"interval":"1h"}}""")]
    public Task An_orderly_stop_of_the_primary_loses_no_write(string settings) => StopAndFailOverAsync(settings, Latest);

    [Fact]
    public Task An_orderly_stop_keeps_the_checkpoint_if_the_user_takes_the_checkpoints() =>
        StopAndFailOverAsync("""{"checkpoint":{"interval":"0s"}}""", AtCheckpoint);

    private static async Task StopAndFailOverAsync(string settings, byte expected)
    {
        await using AgentPair pair = await StartAsync();
        string uid = await pair.CreateAsync("v", RecoveryPoint.LastCheckpoint);
        await pair.A.Client.PrepareAsync(new(Request(uid, 1, Role.Primary, RecoveryPoint.LastCheckpoint)) { Settings = settings });
        await Guest.WriteAsync(pair.A.GuestUri(uid), AtCheckpoint, "0", "64k");
        await pair.A.Client.CheckpointAsync(new CheckpointRequest { Volume = Ref(uid, 1) });
        await Guest.WriteAsync(pair.A.GuestUri(uid), Latest, "0", "64k");

        (await pair.A.TerminateAsync()).ShouldBe(0);
        await pair.B.Client.StopAsync(new StopRequest { Volume = Ref(uid, pair.RecordTakeover(uid)), Failover = true });

        await Guest.ExpectAsync(pair.B.GuestUri(uid), expected, "0", "64k");
    }
}
