using System.Globalization;
using System.Text.RegularExpressions;
using Colo.Testing;

namespace Colo.Simulation.Tests;

/// <summary>Runs a fixed range of seeds. `make simulate` runs more, and random ones.</summary>
public sealed partial class BoundedRunTests(ITestOutputHelper output)
{
    /// <summary>Enough for every fault and every transition of <see cref="MustBeExercised"/>.</summary>
    private const int Seeds = 149;

    /// <summary>Entries that the coverage table must have.</summary>
    private static readonly string[] MustBeExercised =
    [
        .. Enum.GetValues<Faults.FaultKind>().Except([.. Faults.SingleLoss.OwnKinds, .. Faults.BufferLoss.OwnKinds])
            .Except(Faults.CopyChanges.OwnKinds).Except(Faults.DamageFaults.OwnKinds).Select(kind => $"fault:{kind}"),
        .. Faults.Schedule.Triggers,
        "state:primary None->Running",
        "state:secondary None->Running", "state:secondary Running->Done", "state:secondary Running->Failover",
        "state:secondary Failover->Done",
        "serve:Confirming->Degraded", "serve:Confirming->Waiting", "serve:Confirming->Fenced", "serve:Waiting->Replicating",
        "serve:Waiting->Suspended",
        "serve:Degraded->Replicating", "serve:Replicating->Suspended", "serve:Suspended->Degraded", "serve:Suspended->Fenced",
        "serve:Fenced->Closed",
        "situation:Unrecorded", "situation:SwitchingOver", "situation:PrimarySuspect", "situation:TakingOver", "situation:PrimaryLost",
        "situation:Promoting", "situation:PrimaryUnprepared", "situation:PrimaryWaiting", "situation:Rebuilding", "situation:SecondaryLost",
        "situation:SecondaryUnprepared", "situation:SecondaryStopped", "situation:Unattached", "situation:Syncing", "situation:LinkBroken",
        "situation:Protected",
        "error:1 PrimaryDisk", "error:2 Forward", "error:3 Backup", "error:4 SecondaryDisk", "error:6 MakeEmpty",
        "event:Attached Full", "event:Attached Recopy", "event:ResyncEnded Full Interrupted", "event:Opened Secondary waiting for a resync",
        "event:Promoted LatestWrite",
        "event:Promoted LastCheckpoint", "check:view", "check:equal", "end:protected",
        "check:5 acknowledged while degraded", "check:5 acknowledged by both", "check:6 cleared", "check:6 map ended",
        "check:9 equal when recorded",
        "check:2 a copy that misses writes is promoted", "check:15 verified", "check:15 verified and repaired",
        "check:10 full", "check:10 by the map", "check:10 as equal", "check:12 requests", "check:12 buffers",
        "case:a third node", "case:both down, the stale one back first", "case:call repeated PrepareRequest", "case:failover during resync",
        "case:a restarted agent continues a journal", "check:6 journal shortened", "check:6 secondary's journal shortened",
        "case:the map rots in use", "case:an announcement is sent to a replaced copy",
        "case:a late update to InSync", "case:a late update to Stale", "case:the guest reads after a failed writeback",
        "case:the files of a detached pool are closed", "case:a detached pool returns while its files are open",
        "case:a copy that was once accepted is reverted", "case:a resync compares", "case:a resync cannot compare",
        "case:a primary is reverted to a hot snapshot", "case:a primary is reverted to a cold snapshot",
        "case:a secondary is reverted to a hot snapshot", "case:a secondary is reverted to a cold snapshot",
        "case:a reverted primary is attached after a failover", "case:a reverted primary is attached without a failover",
        "case:a reverted copy restarts before its attach", "case:a reverted copy returns alone", "case:a replaced copy is promoted",
        "case:the disk of a primary discards its cache", "case:the disk of a secondary discards its cache",
        "case:the record is restored after the promotion of a switchover",
    ];

    private static readonly Lazy<Task<ToolResult>> FirstSeeds = new(() => Simulator.RunAsync("--seeds", "6", "--each"));

    [Fact]
    public async Task The_first_seeds_keep_every_promise() => (await FirstSeeds.Value).EnsureSuccess();

    [Fact, Trait("Run", "faults")]
    public async Task Every_seed_keeps_every_promise_and_every_fault_and_transition_is_exercised()
    {
        ToolResult result = await Simulator.RunAsync("--seeds", Seeds.ToString(CultureInfo.InvariantCulture), "--each", "--coverage");
        output.WriteLine(result.Output);
        result.EnsureSuccess();
        HashSet<string> exercised = [.. Counts().Matches(result.Output).Select(m => m.Groups["what"].Value)];
        MustBeExercised.Except(exercised, StringComparer.Ordinal).ShouldBeEmpty("never exercised, so never tested");
    }

    [Fact, Trait("Run", "faults")]
    public async Task The_same_seed_gives_the_same_trace_to_the_byte()
    {
        // The second process has run other seeds before, which must not matter.
        string alone = (await Simulator.RunAsync("--first", "3", "--seeds", "1", "--each")).EnsureSuccess();
        string after = (await FirstSeeds.Value).EnsureSuccess();
        string line = alone.Split('\n')[0];
        line.ShouldStartWith("seed 3: ");
        after.Split('\n')[2].ShouldBe(line);
        after.Split('\n')[0].Split(' ')[2].ShouldNotBe(line.Split(' ')[2]);
    }

    [Theory]
    [InlineData("--seed")]
    [InlineData("--seeds", "many")]
    [InlineData("--mutant", "unknown")]
    public async Task An_invalid_argument_prints_the_usage(params string[] arguments)
    {
        ToolResult result = await Simulator.RunAsync(arguments);
        result.ExitCode.ShouldBe(64);
        result.Error.ShouldContain("--seeds");
    }

    [GeneratedRegex(@"^ *(?<count>\d+) (?<what>\w+:.+?)\r?$", RegexOptions.Multiline | RegexOptions.ExplicitCapture, 1000)]
    private static partial Regex Counts();
}
