using Colo.Contracts;
using static Colo.Blocks.Invariant;

namespace Colo.Control;

/// <summary>The legal changes of a VM's record. Pure functions that throw on any other.</summary>
/// <remarks>The stored record may be restored or edited. So each rule is about the change, and none about the stored values.</remarks>
internal static class VmRecordRules
{
    /// <param name="next">Replaces the record of <paramref name="input"/>.</param>
    public static void Check(VmInput input, VmRecord next)
    {
        VmRecord former = input.Record;
        Assert(next.Revision > former.Revision, "each change of a VM's record raises its revision");
        Assert(next.Term >= former.Term && next.LastToken >= former.LastToken, "a VM's term and its last token never fall");
        if (next.Term == former.Term)
        {
            Assert(next.Primary is null || next.Primary.Token == former.Primary?.Token, "the term rises with the primary VM");
        }
        else
        {
            Assert(next.Primary is not null, "a term begins with its primary VM");
            CheckNewPrimary(input, next, next.Primary);
        }

        if (next is { Primary.Stage: not InstanceStage.Launching, Machine: { } machine } && former.Machine is { } before
            && (machine.Disks.Count, machine.Networks.Count) != (before.Disks.Count, before.Networks.Count))
        {
            Assert(former.Partner is null && next.Partner is null, "the devices change only while a VM has one instance");
            Assert(
                next.Plug is { Removes: false } || (former.Plug is { Removes: true } plug && input.Primary.Report?.PlugId == plug.Id),
                "a device leaves the record only after its keeper has reported its removal");
        }

        if (next.Secondary is { } secondary && secondary.Token != former.Secondary?.Token)
        {
            Assert(next.Plug is null, "no secondary VM starts during a hot plug");
            CheckNewInstance(former, next, secondary);
            Assert(next.Migration is null, "no secondary VM starts during a migration");
            Assert(
                input.Disks.All(disk => disk.IsInSyncOn(secondary.Node) && !disk.HasThirdCopy),
                "a secondary VM starts only on the node of its disks' only secondaries, which are in sync");
        }
        else if (next.Secondary is { Stage: InstanceStage.InSync } && former.Secondary?.Stage != InstanceStage.InSync)
        {
            Assert(
                input is { Secondary.State: VmState.Following, Primary.Report: { State: VmState.Protected } report }
                    && report.SecondaryToken == next.Secondary.Token,
                "a secondary VM is in sync only when both keepers report their lockstep");
        }

        if (next.Migration?.Target is { } target && target.Token != former.Migration?.Target?.Token)
        {
            CheckNewInstance(former, next, target);
            Assert(next.Secondary is null, "a VM gives up its secondary before it migrates");
            Assert(target.Node != next.Primary?.Node && HasAllDisks(input, target), "a VM migrates to another node that has its disks");
        }
    }

    public static void CheckGoal(VmRecord record, VmGoal goal) => Assert(
        record.Partner is null || goal is VmGoal.Protect or VmGoal.Migrate or VmGoal.Unspecified,
        "a primary VM continues alone only after the record has dropped its secondary or its target");

    private static void CheckNewPrimary(VmInput input, VmRecord next, VmInstance primary)
    {
        VmRecord former = input.Record;
        if (primary.Stage == InstanceStage.Launching)
        {
            CheckNewInstance(former, next, primary);
            Assert(former.Primary is null && next.Secondary is null, "a VM boots only after the record has dropped its former instances");
            Assert(input.WantsToRun, "a VM that is stopped or deleted does not boot");
            Assert(input.Disks.All(disk => disk.Obstacle is null) && HasAllDisks(input, primary), "a VM boots beside its ready disks");
        }
        else if (primary.Token == former.Migration?.Target?.Token && next.Migration?.Target is null)
        {
            Assert(VmPlanner.HasHandedOver(input, primary), "the target of a migration continues only after its source has decided so");
        }
        else
        {
            Assert(
                former.Secondary is { Stage: InstanceStage.InSync } secondary && secondary.Token == primary.Token,
                "only a secondary VM in lockstep takes over");
            Assert(input.Disks.All(disk => disk.Primary == primary.Node), "a secondary VM takes over only after all its disks have");
            Assert(
                input.Disks.Zip(former.Machine?.OwnDisks ?? []).All(pair => pair.First.RollbackTerm <= pair.Second.Term),
                "a guest never continues on a disk that has discarded its writes");
        }
    }

    private static void CheckNewInstance(VmRecord former, VmRecord next, VmInstance instance) => Assert(
        instance.Token > former.LastToken && next.LastToken == instance.Token, "a new instance has a higher token than all earlier ones");

    private static bool HasAllDisks(VmInput input, VmInstance instance) =>
        input.Disks.All(disk => disk.Nodes.Contains(instance.Node));
}
