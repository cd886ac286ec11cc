using Colo.Contracts;
using Colo.Testing;

namespace Colo.Control.Tests.Execution;

/// <summary>The files of a replica in sync are damaged while it is open. Only the loss of its peer makes it use them.</summary>
[Trait("Run", "rare")]
public sealed class SelfCheckTests
{
    private static readonly string[] StateFiles = ["replica.seen", "replica.state", "lineage.state", "epoch"];

    [Fact]
    public async Task A_failover_replaces_damaged_state_files_that_no_check_has_found_yet()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        await volume.UntilProtectedAsync();
        await Guest.WriteAsync(volume.GuestUri(), 0x5a);

        DamageStateFiles(volume[volume.Record.Secondary]);

        await FailOverAsync(volume);
    }

    [Theory, InlineData("epoch"), InlineData("hidden-*.qcow2")]
    public async Task A_secondary_that_starts_with_damaged_buffers_takes_over_with_the_latest_write(string pattern)
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        volume.Volume = volume.Volume with
        {
            Spec = volume.Volume.Spec with { Checkpoint = new() { Interval = Duration.FromSeconds(3600) } },
        };
        await volume.UntilProtectedAsync();
        await Guest.WriteAsync(volume.GuestUri(), 0x5a);
        AgentUnderTest secondary = volume[volume.Record.Secondary];
        await volume[volume.Record.Primary].SignalAsync("STOP");
        await secondary.TerminateAsync();

        string[] paths = Directory.GetFiles(secondary.BufferDirectory, pattern, SearchOption.AllDirectories);
        Array.ForEach(paths, path => File.WriteAllText(path, "damaged"));
        await secondary.StartAsync();

        await FailOverAsync(volume);
        await secondary.LoggedAsync("the checkpoint is dropped, because its files are damaged");
    }

    [Fact]
    public async Task A_detach_that_waits_in_a_primary_that_holds_IO_is_cancelled()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        await volume.UntilProtectedAsync();
        ReconcileRequest request = new(volume.Volume, VolumeIntent.None with { Resync = volume.Record.Secondary });
        VolumeReconciler reconciler = volume.NewReconciler();
        ReconcileDecision decision =
            await reconciler.PlanAsync(request, await reconciler.ObserveAsync(request, CancellationToken.None), CancellationToken.None);
        volume[volume.Record.Primary].ForbidState(VolumeFixture.Uid);

        VolumeOutcome outcome = await reconciler.ExecuteAsync(request, decision, CancellationToken.None);

        outcome.Events.ShouldContain(e => e.Message.Contains("holds all I/O", StringComparison.Ordinal));
    }

    [Fact]
    public async Task A_secondary_repairs_its_state_files_and_is_rebuilt_if_its_directory_is_gone()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync(arguments: ["--self-check-interval", "100ms"]);
        await volume.UntilProtectedAsync();
        await Guest.WriteAsync(volume.GuestUri(), 0x5a);
        AgentUnderTest secondary = volume[volume.Record.Secondary];

        string[] damaged = DamageStateFiles(secondary);
        await Eventually.TrueAsync(() => damaged.All(path => File.ReadAllText(path).Contains("COLOATOM")), "the files are rewritten");

        Unmount(secondary);
        VolumeOutcome noticed = await volume.UntilAsync(r => r.Status.Phase != VolumePhase.Protected, "the fault is noticed");
        noticed.Status.Message.ShouldContain("could not take over");
        await volume.UntilProtectedAsync();

        await FailOverAsync(volume);
    }

    [Fact]
    public async Task A_secondary_whose_path_leads_to_another_copy_during_its_resync_is_rebuilt()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync(arguments: ["--self-check-interval", "100ms"]);
        await volume.UntilProtectedAsync();
        await Guest.WriteAsync(volume.GuestUri(), 0x5a, lengthMebibytes: 12);
        LimitResync(bytesPerSecond: 1);
        await volume.UntilAsync(r => r.Seen.StatusOf(volume.Record.Primary)?.ResyncMaxBytesPerSecond == 1, "the limit is in force");
        volume.Intent = VolumeIntent.None with { Resync = volume.Record.Secondary };
        await volume.UntilAsync(r => r.Status.Resync is { Percent: > 0 and < 100 }, "a slow copy");

        await ReplaceWithCopyAsync(volume[volume.Record.Secondary]);

        await volume[volume.Record.Secondary].LoggedAsync("could not take over");
        LimitResync(bytesPerSecond: 0);
        await volume.UntilProtectedAsync();
        await FailOverAsync(volume);

        void LimitResync(long bytesPerSecond) =>
            volume.Volume = volume.Volume with { Spec = volume.Volume.Spec with { Resync = new() { MaxBytesPerSecond = bytesPerSecond } } };
    }

    [Fact]
    public async Task A_write_that_the_checkpoint_lacks_ages_while_the_guest_is_idle_and_keeps_its_age_through_a_crash()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync(arguments: ["--self-check-interval", "100ms"]);
        volume.Volume = volume.Volume with
        {
            Spec = volume.Volume.Spec with
            {
                Checkpoint = new() { Interval = Duration.FromSeconds(3600) },
                Failover = new() { RecoveryPoint = RecoveryPoint.LastCheckpoint },
            },
        };
        await volume.UntilProtectedAsync();
        await Guest.WriteAsync(volume.GuestUri(), 0x5a);
        AgentUnderTest secondary = volume[volume.Record.Secondary];

        // The status may be one self-check ahead of the file.
        await Eventually.TrueAsync(async () => await AgeAsync() >= 3, "the write has aged");
        await volume[volume.Record.Primary].KillAsync();
        await secondary.KillAsync();
        await secondary.StartAsync();

        await Eventually.TrueAsync(async () => await AgeAsync() >= 1, "the restarted secondary reports the age");

        async Task<int> AgeAsync() => (await secondary.FindStatusAsync(VolumeFixture.Uid))?.UncheckpointedSeconds ?? 0;
    }

    [Fact]
    public async Task A_primary_with_damaged_state_files_continues_when_its_secondary_dies()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        await volume.UntilProtectedAsync();
        string directory = Path.Combine(volume[volume.Record.Primary].PoolDirectory, VolumeFixture.Uid);
        Array.ForEach(["replica.state", "lineage.state"], name => File.WriteAllText(Path.Combine(directory, name), "damaged"));

        await volume[volume.Record.Secondary].KillAsync();

        await Guest.WriteAsync(volume.GuestUri(), 0x5a);
        volume.Record.SecondaryState.ShouldBe(SecondaryState.Stale);
    }

    [Fact]
    public async Task A_primary_whose_directory_is_gone_is_replaced_by_its_secondary()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync(arguments: ["--self-check-interval", "100ms"]);
        await volume.UntilProtectedAsync();
        await Guest.WriteAsync(volume.GuestUri(), 0x5a);

        Unmount(volume[volume.Record.Primary]);

        await volume.UntilAsync(r => volume.Record.Term == 2 && r.Status.Phase == VolumePhase.Protected, "the other node protects it");
        await Guest.ExpectAsync(volume.GuestUri(), 0x5a);
    }

    [Fact]
    public async Task A_degraded_primary_whose_directory_is_gone_keeps_serving()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync(arguments: ["--self-check-interval", "100ms"]);
        await volume.UntilProtectedAsync();
        await volume[volume.Record.Secondary].KillAsync();
        await Guest.WriteAsync(volume.GuestUri(), 0x11);
        AgentUnderTest primary = volume[volume.Record.Primary];

        Unmount(primary);

        await primary.LoggedAsync("serves a disk that it could not open again");
        (await primary.StatusAsync(VolumeFixture.Uid)).State.ShouldBe(ReplicaState.Degraded);
        await Guest.WriteAsync(volume.GuestUri(), 0x5a);
    }

    [Fact]
    public async Task A_primary_whose_path_leads_to_another_copy_does_not_give_up_its_secondary()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        await volume.UntilProtectedAsync();
        AgentUnderTest primary = volume[volume.Record.Primary];
        await ReplaceWithCopyAsync(primary);

        await volume[volume.Record.Secondary].KillAsync();

        await Eventually.TrueAsync(
            async () => (await primary.StatusAsync(VolumeFixture.Uid)).SuspendedReason.Contains("another copy"), "the primary holds I/O");
        volume.Record.SecondaryState.ShouldBe(SecondaryState.InSync);
    }

    [Fact]
    public async Task A_secondary_whose_path_leads_to_another_copy_is_not_made_primary()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        await volume.UntilProtectedAsync();
        await ReplaceWithCopyAsync(volume[volume.Record.Secondary]);

        await volume[volume.Record.Primary].KillAsync();

        await volume.UntilAsync(r => r.Status.Message.Contains("is another file than the open disk"), "the check fails");
        volume.Record.Term.ShouldBe(1);
    }

    /// <summary>The open files keep working, as after a lazy unmount. Returns their directory.</summary>
    private static string Unmount(AgentUnderTest agent)
    {
        string moved = Path.Combine(agent.Root, $"unmounted-{Guid.NewGuid():N}");
        Directory.Move(Path.Combine(agent.PoolDirectory, VolumeFixture.Uid), moved);
        return moved;
    }

    /// <summary>All files appear at once, as with a mount.</summary>
    private static async Task ReplaceWithCopyAsync(AgentUnderTest agent)
    {
        string pool = Path.Combine(agent.PoolDirectory, VolumeFixture.Uid), copy = Path.Combine(agent.Root, $"copy-{Guid.NewGuid():N}");
        await Eventually.TrueAsync(async () => (await Tool.RunAsync("cp", "-aT", pool, copy)).ExitCode == 0, "the replica is copied");
        Unmount(agent);
        Directory.Move(copy, pool);
    }

    private static string[] DamageStateFiles(AgentUnderTest agent)
    {
        string[] paths =
        [
            .. new[] { agent.PoolDirectory, agent.BufferDirectory }
                .SelectMany(directory => StateFiles.SelectMany(name => Directory.GetFiles(directory, name, SearchOption.AllDirectories))),
        ];
        paths.Select(Path.GetFileName).Distinct().Count().ShouldBe(StateFiles.Length);
        Array.ForEach(paths, path => File.WriteAllText(path, "damaged"));
        return paths;
    }

    private static async Task FailOverAsync(VolumeFixture volume)
    {
        await volume[volume.Record.Primary].KillAsync();
        await volume.UntilAsync(
            r => volume.Record.Term == 2 && r.Status.Conditions.Any(c => c is { Type: ConditionType.Ready, Status: "True" }),
            "the secondary serves");
        await Guest.ExpectAsync(volume.GuestUri(), 0x5a);
    }
}
