using System.Text.Json.Nodes;
using Colo.Cli.Installation;
using Colo.Cli.Output;
using Colo.Cli.Ui;
using Colo.Cli.Volumes;
using Colo.Contracts;
using k8s.Models;

namespace Colo.Cli.Tests;

/// <summary>The primary has recorded a secondary as Stale, and no operator has written the rest of the status since.</summary>
public sealed class MissingCopiesTests
{
    [Fact]
    public void A_stale_third_copy_leaves_the_volume_Protected_but_not_healthy()
    {
        ListedVolume volume = Listed(first: "InSync", second: "Stale");

        volume.Status.Phase.ShouldBe(VolumePhase.Protected);
        volume.Status.CopiesInSync.ShouldBe(2);
        volume.Status.HasWantedCopies().ShouldBeFalse();
        ListWarnings.Of([volume], one => one.Name).ReplaceLineEndings(" ").ShouldMatch("can fail over.*c +is +Stale");
        VolumeView view = ViewOf(volume);
        view.Severity.ShouldBe(Severity.Reduced);
        view.Copies.Select(copy => (copy.Node, copy.Role, copy.InSync))
            .ShouldBe([("a", Role.Primary, true), ("b", Role.Secondary, true), ("c", Role.Secondary, false)]);
        view.Actions.Where(action => action.Label.StartsWith("Switch", StringComparison.Ordinal)).ShouldHaveSingleItem()
            .Command.ShouldEndWith("--to=b");
    }

    [Fact]
    public void Two_stale_copies_mean_that_it_cannot_fail_over()
    {
        ListedVolume volume = Listed(first: "Stale", second: "Stale");

        volume.Status.Phase.ShouldBe(VolumePhase.Degraded);
        volume.Status.Conditions.ShouldAllBe(condition => condition.Status == "False");
        ListWarnings.Of([volume], one => one.Name).ShouldBeEmpty();
        ViewOf(volume).Severity.ShouldBe(Severity.Warn);
    }

    [Fact]
    public void The_target_of_a_move_is_no_missing_copy()
    {
        ListedVolume volume = Listed(first: "InSync", second: "Syncing", wanted: 2);

        volume.Status.HasWantedCopies().ShouldBeTrue();
        ViewOf(volume).Severity.ShouldBe(Severity.Good);
    }

    private static VolumeView ViewOf(ListedVolume volume) =>
        new ViewBuilder(Mode.Local, [], (words, _) => words).Of(volume.Readable(), "n", "v");

    private static ListedVolume Listed(string first, string second, int wanted = 3)
    {
        JsonObject document = JsonNode.Parse($$"""
            {
              "apiVersion": "colo.dev/v1alpha1", "kind": "ReplicatedVolume", "metadata": {"namespace": "n", "name": "v", "uid": "u"},
              "spec": {"size": "1Gi", "replicas": {{wanted}} },
              "status": {
                "phase": "Protected", "term": 1, "copiesInSync": {{wanted}},
                "currentPrimary": "a", "currentSecondary": "b", "secondaryState": "{{first}}",
                "otherSecondaries": [{"node": "c", "state": "{{second}}"}],
                "replicas": [{"node": "a", "inSync": true}, {"node": "b", "inSync": true}, {"node": "c", "inSync": true}],
                "conditions": [
                  {"type": "Protected", "status": "True", "reason": "InSync"},
                  {"type": "FullyReplicated", "status": "True", "reason": "InSync"}
                ]
              }
            }
            """)!.AsObject();
        return new(new(new V1ObjectMeta { NamespaceProperty = "n", Name = "v", Uid = "u" }, document));
    }
}
