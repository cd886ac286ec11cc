using Colo.Contracts;
using Colo.Nbd.Client;
using Colo.Testing;
using static Colo.Agent.Tests.AgentPair;

namespace Colo.Agent.Tests;

/// <summary>Agents are stopped in order. The secondary must be able to take over.</summary>
public class ShutdownTests
{
    private const byte AtCheckpoint = 0x11;
    private const byte Latest = 0x22;

    [Theory]
    [InlineData("""{"mode":"HighAvailability"}""")]
    public Task An_orderly_stop_of_the_primary_loses_no_write(string settings) => StopAndFailOverAsync(settings, Latest);

    [Fact, Trait("Run", "rare")]
    public Task An_orderly_stop_of_the_primary_loses_no_write_between_rare_checkpoints() =>
        An_orderly_stop_of_the_primary_loses_no_write("""{"mode":"HighAvailability","checkpoint":{"interval":"1h"}}""");

    [Theory, Trait("Run", "rare")]
    [InlineData("""{"mode":"HighAvailability","checkpoint":{"interval":"0s"}}""")]
    [InlineData("""{"mode":"MicroCheckpoint"}""")]
    [InlineData("""{"mode":"Colo"}""")]
    [InlineData("{}")]
    public Task An_orderly_stop_keeps_a_checkpoint_that_may_match_the_state_of_a_VM(string settings) =>
        StopAndFailOverAsync(settings, AtCheckpoint);

    [Fact, Trait("Run", "rare")]
    public async Task A_primary_that_is_stopped_waits_longer_than_the_peer_timeout_for_its_secondary()
    {
        await using AgentPair pair = await StartAsync("--peer-timeout", "2s", "--shutdown-timeout", "60s");
        string uid = await pair.CreateAsync("v");
        await Guest.WriteAsync(pair.A.GuestUri(uid), Latest, "0", "64k");
        await pair.B.SignalAsync("STOP");

        // The delay is the length of the fault.
        Task<int> stopped = pair.A.TerminateAsync();
        await Task.WhenAny(stopped, Task.Delay(TimeSpan.FromSeconds(5)));
        await pair.B.SignalAsync("CONT");

        (await stopped).ShouldBe(0);
        pair.Record(uid).SecondaryState.ShouldBe(SecondaryState.InSync);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_primary_that_is_stopped_before_it_has_attached_its_secondary_does_not_record_it_as_stale()
    {
        await using AgentPair pair = await StartAsync("--peer-timeout", "10s", "--shutdown-timeout", "12s");
        string uid = await pair.CreateAsync("v");
        await pair.A.TerminateAsync();
        await pair.B.TerminateAsync();
        await pair.A.StartAsync();
        await using RunningTool guest = RunningTool.Start(
            "stdbuf", ["-oL", "qemu-io", "-f", "raw", "-c", "length", "-c", "write 0 4k", pair.A.GuestUri(uid)]);
        await Eventually.TrueAsync(() => guest.Output.Contains("16 MiB", StringComparison.Ordinal), "the guest is connected");
        (await pair.A.StatusAsync(uid)).Suspended.ShouldBeTrue();

        (await pair.A.TerminateAsync()).ShouldBe(0);

        pair.Record(uid).SecondaryState.ShouldBe(SecondaryState.InSync);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task An_orderly_stop_of_both_leaves_the_secondary_in_sync(bool atOnce)
    {
        await using AgentPair pair = await HostAsync();
        string uid = await pair.CreateAsync("v");
        await Guest.WriteAsync(pair.A.GuestUri(uid), Latest, "0", "64k");
        await using NbdClientDevice idle = await NbdClient.ConnectAsync(pair.A.GuestUri(uid));

        Task secondary = pair.B.TerminateAsync();
        await (atOnce ? Task.CompletedTask : UntilDeferredAsync(pair, uid));
        await Task.WhenAll(secondary, pair.A.TerminateAsync());

        pair.Record(uid).SecondaryState.ShouldBe(SecondaryState.InSync);
        await pair.B.StartAsync();
        await pair.B.Client.StopAsync(new StopRequest { Volume = Ref(uid, pair.RecordTakeover(uid)), Failover = true });
        await Guest.ExpectAsync(pair.B.GuestUri(uid), Latest, "0", "64k");
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_stopped_secondary_stays_in_sync_only_if_its_checkpoint_has_the_last_write(bool atOnce)
    {
        await using AgentPair pair = await HostAsync();
        string uid = await pair.CreateAsync("v", RecoveryPoint.LastCheckpoint);
        const string Settings = """{"mode":"HighAvailability","failover":{"recoveryPoint":"LastCheckpoint"}}""";
        await pair.A.Client.PrepareAsync(new(Request(uid, 1, Role.Primary, RecoveryPoint.LastCheckpoint)) { Settings = Settings });
        await pair.B.Client.PrepareAsync(new(Request(uid, 1, Role.Secondary, RecoveryPoint.LastCheckpoint)) { Settings = Settings });
        await pair.A.Client.CheckpointAsync(new CheckpointRequest { Volume = Ref(uid, 1) });
        await Guest.WriteAsync(pair.A.GuestUri(uid), Latest, "0", "64k");

        await Task.WhenAll(pair.B.TerminateAsync(), atOnce ? pair.A.TerminateAsync() : Task.CompletedTask);

        // On a busy machine, the secondary can end its wait before the primary has taken its last checkpoint.
        if (!atOnce || pair.Record(uid).SecondaryState != SecondaryState.InSync)
        {
            await Eventually.TrueAsync(() => pair.Record(uid).SecondaryState == SecondaryState.Stale, "the record says Stale");
            return;
        }

        await pair.B.StartAsync();
        await pair.B.Client.StopAsync(new StopRequest { Volume = Ref(uid, pair.RecordTakeover(uid)), Failover = true });
        await Guest.ExpectAsync(pair.B.GuestUri(uid), Latest, "0", "64k");
    }

    [Theory]
    [InlineData("write 0 4k")]
    [InlineData("read 0 4k")]
    public async Task A_stopped_secondary_is_recorded_as_stale_before_the_next_request_is_answered(string request)
    {
        await using AgentPair pair = await HostAsync();
        string uid = await pair.CreateAsync("v");
        await pair.B.TerminateAsync();
        await UntilDeferredAsync(pair, uid);

        (await Guest.IoAsync(pair.A.GuestUri(uid), request)).EnsureSuccess();

        pair.Record(uid).SecondaryState.ShouldBe(SecondaryState.Stale);
    }

    private static Task UntilDeferredAsync(AgentPair pair, string uid) => Eventually.TrueAsync(
        async () => await pair.A.StatusAsync(uid) is { DefersStale: true, Connected: false, Suspended: false },
        "the primary knows that its secondary was stopped");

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
