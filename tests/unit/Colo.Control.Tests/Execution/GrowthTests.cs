using Colo.Contracts;
using Colo.Testing;

namespace Colo.Control.Tests.Execution;

/// <summary>Volumes grow from 16 MiB to 48 MiB, with real agents and real NBD clients.</summary>
public sealed class GrowthTests
{
    private static readonly ByteQuantity Larger = new(48 << 20);

    [Fact]
    public async Task Both_copies_grow_while_the_guest_writes_after_an_impossible_size_was_corrected()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        await volume.UntilProtectedAsync();
        await using GuestWriter guest = GuestWriter.Start(volume.GuestUri(), new() { Reconnect = true });
        await guest.WaitForWritesAsync(50);

        Request(volume, new(VolumeRules.MaxSizeBytes));
        VolumeOutcome refused = await volume.UntilAsync(r => r.Plan!.Unapplied?.Reason == UnappliedSpec.CannotGrow, "no pool has room");
        (refused.Status.Phase, refused.Status.Size).ShouldBe((VolumePhase.Protected, new ByteQuantity(16 << 20)));
        volume.Record.MinSizeBytes.ShouldBe(0);

        Request(volume, Larger);
        await UntilGrownAsync(volume);
        await guest.VerifyAsync();
        await guest.DisposeAsync();

        await RunAsync(volume, "read -P 0 16M 32M", "write -P 7 47M 1M");
        await FailOverAsync(volume);
        await RunAsync(volume, "read -P 0 16M 31M", "read -P 7 47M 1M");
    }

    [Fact]
    public async Task A_copy_that_missed_the_growth_needs_only_the_changed_blocks()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        AgentUnderTest stale = await GrowWithoutSecondaryAsync(volume);

        await stale.StartAsync();
        await UntilGrownAsync(volume);

        await volume[volume.Record.Primary].LoggedAsync("resync Bitmap of 8192 bytes ended: Completed");
        await FailOverAsync(volume);
        await RunAsync(volume, "read -P 2 0 4k", "read -P 0 16M 16M", "read -P 3 47M 4k");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_forced_failover_to_a_copy_that_missed_the_growth_serves_the_new_size()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        AgentUnderTest stale = await GrowWithoutSecondaryAsync(volume);
        await volume[volume.Record.Primary].KillAsync();
        await stale.StartAsync();
        await volume.UntilAsync(r => r.Status.Message.Contains("holds a complete older copy"), "the stale copy is offered");

        volume.Intent = new() { Failover = new(volume.Record.Term, ForceUid: VolumeFixture.Uid, AcceptDataLoss: true) };
        VolumeOutcome promoted = await volume.UntilAsync(r => r.Events.Any(e => e.Reason == "Promote"), "the stale copy is promoted");

        promoted.Status.Size.ShouldBe(Larger);
        await RunAsync(stale.GuestUri(VolumeFixture.Uid), "read -P 0 16M 32M");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_secondary_that_grows_for_its_promotion_keeps_its_last_checkpoint()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        ReplicatedVolumeSpec spec = volume.Volume.Spec;
        volume.Volume = volume.Volume with
        {
            Spec = spec with
            {
                Checkpoint = new() { Interval = Duration.FromSeconds(3600) },
                Failover = spec.Failover with { RecoveryPoint = RecoveryPoint.LastCheckpoint },
            },
        };
        await volume.UntilProtectedAsync();
        await RunAsync(volume, "write -P 1 0 1M");
        volume.Intent = new() { Checkpoint = true };
        await volume.UntilAsync(_ => !volume.Intent.Checkpoint, "the checkpoint is taken");
        await RunAsync(volume, "write -P 2 0 1M");

        Request(volume, Larger);
        await volume.UntilAsync(_ => volume.Record.MinSizeBytes > 0, "the growth is recorded");
        await FailOverAsync(volume);

        await RunAsync(volume, "read -P 1 0 1M", "read -P 0 16M 32M");
    }

    /// <summary>strace kills the agent when it is about to extend that file.</summary>
    [Theory, Trait("Run", "faults")]
    [InlineData(Role.Primary, "disk.raw")]
    [InlineData(Role.Primary, "lineage.map")]
    [InlineData(Role.Secondary, "disk.raw")]
    [InlineData(Role.Secondary, "lineage.map")]
    public async Task An_agent_that_is_killed_while_it_grows_completes_the_growth(Role role, string file)
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        await volume.UntilProtectedAsync();
        await RunAsync(volume, "write -P 1 0 1M");
        AgentUnderTest agent = volume[role == Role.Primary ? volume.Record.Primary : volume.Record.Secondary];
        string path = Path.Combine(agent.PoolDirectory, VolumeFixture.Uid, file);
        await using RunningTool strace = RunningTool.Start(
            "strace", ["-f", "-p", $"{agent.Pid}", "-P", path, "-e", "trace=ftruncate", "-e", "inject=ftruncate:signal=KILL"]);
        await Eventually.TrueAsync(() => strace.Error.Contains("attached"), "strace is attached");

        Request(volume, Larger);
        Task killed = agent.WaitForExitAsync();
        await volume.UntilAsync(_ => killed.IsCompleted, "the agent is killed");
        await agent.StartAsync();
        await UntilGrownAsync(volume);

        agent.Log.ShouldNotContain("set aside");
        await RunAsync(volume, "write -P 7 47M 1M");
        await FailOverAsync(volume);
        await RunAsync(volume, "read -P 1 0 1M", "read -P 0 16M 31M", "read -P 7 47M 1M");
    }

    /// <summary>The primary writes one block before the growth, and one into the new space.</summary>
    private static async Task<AgentUnderTest> GrowWithoutSecondaryAsync(VolumeFixture volume)
    {
        await volume.UntilProtectedAsync();
        AgentUnderTest secondary = volume[volume.Record.Secondary];
        await secondary.KillAsync();
        await volume.UntilAsync(_ => volume.Record.SecondaryState == SecondaryState.Stale, "the primary is degraded");
        await RunAsync(volume, "write -P 2 0 4k");

        Request(volume, Larger);
        await volume.UntilAsync(r => r.Status.Size == Larger && IsReady(r), "the primary has grown");
        await RunAsync(volume, "write -P 3 47M 4k");
        return secondary;
    }

    private static void Request(VolumeFixture volume, ByteQuantity size) =>
        volume.Volume = volume.Volume with { Spec = volume.Volume.Spec with { Size = size } };

    private static Task<VolumeOutcome> UntilGrownAsync(VolumeFixture volume) => volume.UntilAsync(
        r => r is { Plan: { Unapplied: null, State: VolumeState.Protected } } && r.Status.Size == Larger, "both copies have grown");

    private static async Task FailOverAsync(VolumeFixture volume)
    {
        string successor = volume.Record.Secondary;
        await volume[volume.Record.Primary].KillAsync();
        await volume.UntilAsync(r => r.Status.CurrentPrimary == successor && IsReady(r), "the secondary takes over");
    }

    private static bool IsReady(VolumeOutcome outcome) =>
        outcome.Status.Conditions.Any(c => c is { Type: ConditionType.Ready, Status: "True" });

    private static Task RunAsync(VolumeFixture volume, params string[] commands) => RunAsync(volume.GuestUri(), commands);

    private static async Task RunAsync(string uri, params string[] commands) =>
        (await Tool.RunAsync("qemu-io", ["-f", "raw", .. commands.SelectMany(c => new[] { "-c", c }), uri])).EnsureSuccess()
            .ShouldNotContain("failed");
}
