using System.Globalization;
using Colo.Contracts;
using Colo.Testing;

namespace Colo.Operator.Tests.Standbys;

/// <summary>The two sites swap their roles in each round. COLO_KILL_ROUNDS sets the number of kills, and COLO_SEED their steps.</summary>
public sealed class StandbyKillTests : TwoSiteTest
{
    private const int Places = 8;

    protected override bool HasAgentProcesses => true;

    [Fact, Trait("Run", "rare")]
    public async Task Kills_at_random_steps_of_applying_and_promoting_leave_all_disks_at_one_time()
    {
        int kills = int.Parse(Environment.GetEnvironmentVariable("COLO_KILL_ROUNDS") ?? "4", CultureInfo.InvariantCulture);
        Random random =
            new(int.TryParse(Environment.GetEnvironmentVariable("COLO_SEED"), CultureInfo.InvariantCulture, out int seed) ? seed : 1);
        (Site active, Site standby) = (First, Second);
        await active.CreateVmAsync();
        await Task.WhenAll(active.FollowAsync(), standby.FollowAsync());
        int generation = 0;
        for (int round = 0; round < (kills + 1) / 2; round++)
        {
            await AdvanceAsync(active, ++generation);
            await standby.CaughtUpAsync();
            int applied = generation;

            await standby.StopOperatorAsync();
            await AdvanceAsync(active, ++generation);
            await KillAsync(standby, random, () => standby.CaughtUpAsync());

            // Half of the promotions must cope with whatever the kill has left.
            bool isAsIs = random.Next(2) == 0;
            await standby.StopOperatorAsync();
            string request = await standby.RequestAsync("promote", isAsIs ? "as-is" : "");
            await KillAsync(standby, random, () => standby.AnswerAsync(request));
            await standby.StartOperatorAsync();
            StandbyAnswer answer = await standby.AnswerAsync(request);

            // A promotion is refused while the killed colo-backup is still starting.
            await Eventually.TrueAsync(
                async () => answer.Message?.Contains("TargetUnavailable", StringComparison.Ordinal) != true
                    || (answer = await standby.AskAsync("promote", isAsIs ? "as-is" : "")).Step == StandbyStep.Done,
                "the target answers");
            answer.Step.ShouldBe(StandbyStep.Done, answer.Message);

            await Task.WhenAll(Site.DisksOf("shop").Select(disk => standby.Cluster.PhaseAsync(disk, "Protected")));
            int[] found =
                [.. (await Task.WhenAll(Site.DisksOf("shop").Select(disk => ReadAsync(standby, disk)))).SelectMany(all => all).Distinct()];
            found.ShouldHaveSingleItem().ShouldBeInRange(isAsIs ? applied : generation, generation);

            await active.DoAsync("demote");
            (active, standby) = (standby, active);
        }
    }

    private static async Task AdvanceAsync(Site site, int generation)
    {
        await Task.WhenAll(Site.DisksOf("shop").Select(disk => site.Snapshots.GuestAsync(
            disk, Enumerable.Range(0, Places).Select(place => $"write -P {generation} {place}M 768k"))));
        await site.BackUpAsync();
    }

    private static async Task<int[]> ReadAsync(Site site, string disk)
    {
        string file = site.Cluster.File($"{disk}.raw");

        // The status can be older than the kill of an agent, which may still be starting.
        await Eventually.TrueAsync(
            async () => await site.Cluster.StatusAsync(disk, "endpoint.uri") is { } uri
                && (await Tool.RunAsync("qemu-img", "convert", "-f", "raw", uri, file)).ExitCode == 0,
            $"{disk} can be read");
        byte[] content = await File.ReadAllBytesAsync(file);
        return [.. Enumerable.Range(0, Places).SelectMany(place => content.Skip(place << 20).Take(768 << 10).Distinct())
            .Select(one => (int)one)];
    }

    /// <summary>Runs the operator up to a random write. An agent or colo-backup may die with it.</summary>
    private static async Task KillAsync(Site site, Random random, Func<Task> finish)
    {
        (int steps, int victim) = (random.Next(1, 25), random.Next(4));
        await site.StartOperatorAsync(steps);
        await Task.WhenAny(site.Operator!.Mortality.Died, finish());
        TestContext.Current.TestOutputHelper?.WriteLine($"victim {victim} after {steps} steps: {site.Operator.Mortality.LastStep}");
        if (victim < 2)
        {
            AgentUnderTest agent = site.Cluster[victim == 0 ? "a" : "b"];
            await agent.KillAsync();
            agent.Launch();
        }
        else if (victim == 2)
        {
            await site.StartBackupAsync("the-password-of-the-test");
        }
    }
}
