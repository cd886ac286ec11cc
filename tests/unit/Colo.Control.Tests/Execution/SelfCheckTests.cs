using Colo.Contracts;
using Colo.Testing;

namespace Colo.Control.Tests.Execution;

/// <summary>The files of a replica in sync are damaged while it is open. Only the loss of its peer makes it use them.</summary>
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

    [Fact]
    public async Task A_secondary_repairs_its_state_files_and_is_rebuilt_if_its_directory_is_gone()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync(arguments: ["--self-check-interval", "100ms"]);
        await volume.UntilProtectedAsync();
        await Guest.WriteAsync(volume.GuestUri(), 0x5a);
        AgentUnderTest secondary = volume[volume.Record.Secondary];

        string[] damaged = DamageStateFiles(secondary);
        await Eventually.TrueAsync(() => damaged.All(path => File.ReadAllText(path).Contains("COLOATOM")), "the files are rewritten");

        // The open disk keeps working, as after a lazy unmount.
        Directory.Move(Path.Combine(secondary.PoolDirectory, VolumeFixture.Uid), Path.Combine(secondary.Root, "unmounted"));
        VolumeOutcome noticed = await volume.UntilAsync(r => r.Status.Phase != VolumePhase.Protected, "the fault is noticed");
        noticed.Status.Message.ShouldContain("could not take over");
        await volume.UntilProtectedAsync();

        await FailOverAsync(volume);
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
