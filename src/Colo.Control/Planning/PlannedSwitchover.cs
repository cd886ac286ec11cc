using Colo.Contracts;
namespace Colo.Control;

/// <summary>
/// A pending switchover: requested by a user, or caused by a cordon, an exclusion, a full pool, a change of the spec or a consumer.
/// </summary>
/// <param name="IsRequested">A user waits for the result. Otherwise the switchover runs whenever it becomes possible.</param>
internal sealed record PlannedSwitchover(string Target, bool IsRequested, string Reason)
{
    public bool FollowsConsumer { get; private init; }

    public static PlannedSwitchover? Find(VolumeInput input, VolumeRecord record)
    {
        if (input.Intent.SwitchOverTo is { } target && !input.WantsSingleCopy)
        {
            return new(target, true, "requested");
        }

        // The target of a move becomes a primary only on request, so that the move can end.
        return record.Secondaries.Where(copy => copy.Node != record.NextSecondary).Select(copy => input.Observed(copy.Node))
            .OrderBy(copy => (!record.IsInSync(copy.Node), !copy.IsUsable, Failover.Preference(input, record, copy)))
            .Select(copy => To(copy.Node, input, record)).FirstOrDefault(move => move is not null);
    }

    private static PlannedSwitchover? To(string secondary, VolumeInput input, VolumeRecord record)
    {
        if (input.Facts(secondary) is { Excluded: true } or { IsRemoved: true })
        {
            return null;
        }

        // Even a cordoned node is better than a disk that fails or holds the guest's writes.
        if (input.Replica(record.Primary) is { CannotRepair: true } primary && input.Spec.Failover.Policy != FailoverMode.Manual)
        {
            string cause = primary.RecoversWrites ? "takes too long to recover from a crash" : "rejects writes";
            return new(secondary, false, $"the disk of {record.Primary} {cause}");
        }

        if (input.WantsSingleCopy)
        {
            return Relocation.Of(input, record) is { Target: { } node } move
                && (!move.FollowsConsumer || FollowConsumer.DueIn(input, record) == TimeSpan.Zero)
                ? new(node, false, move.Reason) { FollowsConsumer = move.FollowsConsumer }
                : null;
        }

        Gathering? gathering = Gathering.Of(input, record);
        if (gathering is { StaysWithVm: true })
        {
            return gathering.NewPrimary == secondary ? new(secondary, false, gathering.Message) : null;
        }

        if (input.Facts(secondary) is { Schedulable: false } || AwaitsBetterSecondary(input, record))
        {
            return null;
        }

        if (input.Facts(record.Primary) is { Schedulable: false } or { Excluded: true })
        {
            return new(secondary, false, $"{record.Primary} is {(input.Facts(record.Primary)!.Schedulable ? "excluded" : "cordoned")}");
        }

        if (gathering?.NewPrimary == secondary)
        {
            return new(secondary, false, gathering.Message);
        }

        // Only a change of the field moves the primary. Switching back after a failover would interrupt the guest a second time.
        string wanted = input.Spec.Placement.PrimaryNode;
        if (input.PrimaryNodeBefore is { } before && before != wanted && wanted == secondary)
        {
            return new(wanted, false, $"placement.primaryNode is {wanted} now");
        }

        return FollowConsumer.DueIn(input, record) == TimeSpan.Zero && record.ConsumerOn(secondary) is not null
            ? new(secondary, false, $"the volume is used on {secondary}") { FollowsConsumer = true }
            : null;
    }

    /// <summary>The VM on a cordoned node would follow its disk to a node that it avoids. So the copy there moves first.</summary>
    private static bool AwaitsBetterSecondary(VolumeInput input, VolumeRecord record) =>
        input.Facts(record.Primary) is { Schedulable: false, Excluded: false }
        && input.Group is { IsApart: false } group && group.VmNode == record.Primary
        && Gathering.Of(input, record) is { NewPrimary: null } move && (move.NewSecondary ?? record.NextSecondary).Length > 0;
}
