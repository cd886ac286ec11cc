using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Drains;
using Colo.Operator.Snapshots;

namespace Colo.Operator.Tests.Snapshots;

public sealed class SnapshotRuleTests
{
    [Theory]
    [InlineData("a", "t", "a/b", true)]
    [InlineData("operator", "t", "a/b", true)]
    [InlineData("stranger", "t", "a/b", false)]
    [InlineData("a", "other", "a/b", false)]
    [InlineData("a", "t", "a/c", false)]
    public void An_import_counts_only_for_the_backup_that_it_names_and_may_read(string space, string target, string backup, bool counts)
    {
        Resource<ReplicatedVolumeSnapshot> original =
            Of("s", new() { Volume = "v", BackupTarget = "t" }, new() { Backup = new() { Target = "t", Reference = "a/b" } }, "a");

        Of("i", new() { BackupTarget = target, Backup = backup }, space: space).IsImportOf(original, "operator").ShouldBe(counts);
    }

    [Theory]
    [InlineData("v", 2, 2, "names a volume twice")]
    [InlineData("w", 2, 3, "different values of groupSize")]
    [InlineData("w", 1, 1, "has 2 members, but groupSize is 1")]
    [InlineData("w", 3, 3, "has 2 of its 3 members")]
    public void A_group_that_does_not_add_up_is_not_cut(string otherVolume, int size, int otherSize, string says) => CutPlan.Of(
        [
            Of("one", new() { Volume = "v", Group = "g", GroupSize = size }),
            Of("other", new() { Volume = otherVolume, Group = "g", GroupSize = otherSize }),
        ]).Obstacle.ShouldNotBeNull().Message.ShouldContain(says);

    [Theory]
    [InlineData("a", true)]
    [InlineData("a,b", true)]
    [InlineData("a,c", false)]
    public void A_drain_waits_while_only_leaving_nodes_hold_a_snapshot(string holders, bool waits)
    {
        ReplicatedVolumeSnapshot snapshot = Of("monday", new() { Volume = "v" }, new() { Nodes = holders.Split(',') }).Value;
        Dictionary<string, DrainNode> nodes = new[] { "a", "b", "c" }.ToDictionary(
            node => node, node => new DrainNode(node, []) { AgentAnswers = true, IsDraining = node != "c", Snapshots = [snapshot] },
            StringComparer.Ordinal);

        DrainPlan plan = DrainPlanner.Plan(nodes["a"], nodes);

        plan.NeedsGuard.ShouldBe(waits);
        (plan.WaitReason ?? "").Contains("its snapshot monday", StringComparison.Ordinal).ShouldBe(waits);
    }

    private static Resource<ReplicatedVolumeSnapshot> Of(
        string name, SnapshotSpec spec, SnapshotStatus? status = null, string space = "") =>
        new(
            new() { Name = name, Uid = name, NamespaceProperty = space },
            new() { Metadata = new() { Name = name }, Spec = spec, Status = status });
}
