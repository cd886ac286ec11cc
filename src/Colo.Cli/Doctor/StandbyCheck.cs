using Colo.Cli.Installation;
using Colo.Cli.Standbys;
using Colo.Contracts;

namespace Colo.Cli.Doctor;

/// <summary>Names what would spoil a promotion, and the volumes that another site has taken over. It is silent without either.</summary>
internal static class StandbyCheck
{
    public static IEnumerable<Finding> OfStandbys(Safety facts) => facts.Standbys.Value
        .SelectMany(standby => FaultsOf(standby, facts).DefaultIfEmpty(Finding.Ok($"{standby.Metadata.Name} is Ready")));

    /// <summary>A promotion affects many volumes, so each reason has one finding.</summary>
    public static IEnumerable<Finding> OfVolumes(Safety facts) =>
        from volume in facts.Volumes.Value
        let condition = StandbyNotice.SupersededIn(volume.Status)
        where condition is not null
        group (volume.Metadata, condition) by condition.Status into alike
        select Superseded(alike.First().Metadata, alike.First().condition, others: alike.Count() - 1);

    private static IEnumerable<Finding> FaultsOf(Standby standby, Safety facts)
    {
        (string space, string name) = (standby.Metadata.Namespace, standby.Metadata.Name);
        if (facts.OperatorNamespace is { } own && space != own)
        {
            yield return Finding.Warning($"The Standby {space}/{name} is ignored by the operator in {own}.", $"Create it in {own}.");
            yield break;
        }

        string? doubt = facts.OperatorRuns() ? null : "No operator updates its status.";
        StandbySummary summary = StandbySummary.Of(standby, doubt, DateTimeOffset.UtcNow);
        string command = $"{CalledAs.Command} standby status {name}";
        if (summary.Ready != "True")
        {
            yield return Finding.Problem(
                $"The Standby {name} is not Ready: {summary.Message}", "Follow the runbook ColoStandbyNotReady.", command);
        }

        if (summary.Workloads.Where(one => one is { Loss: not null, Drill.Reason: not null }).ToArray() is [var first, .. var more])
        {
            yield return Finding.Problem(
                $"The drill of {first.Workload} has failed ({first.Drill!.Reason}){Checks.Like(more.Length)}: {first.Drill.Message}",
                "Follow the runbook ColoStandbyDrillFailed.",
                command);
        }
    }

    private static Finding Superseded(ObjectMetadata volume, VolumeCondition condition, int others) => Finding.Problem(
        $"The volume {volume.Namespace}/{volume.Name} {(condition.Status == "True" ? "is" : "may be")} superseded by another site"
        + $"{Checks.Like(others)}: {condition.Message}",
        "Follow the runbook ColoSiteSuperseded.",
        $"{CalledAs.Command} status -n {volume.Namespace} {volume.Name}");
}
