using Colo.Contracts;
namespace Colo.Control;

/// <summary>A pending switchover: requested by a user, or caused by a cordon, an exclusion, a full pool or a change of the spec.</summary>
/// <param name="IsRequested">A user waits for the result. Otherwise the switchover runs whenever it becomes possible.</param>
internal sealed record PlannedSwitchover(string Target, bool IsRequested, string Reason)
{
    public static PlannedSwitchover? Find(VolumeInput input, VolumeRecord record)
    {
        if (input.Intent.SwitchOverTo is { } asked)
        {
            return new(asked, true, "requested");
        }

        if (record.Secondary.Length == 0 || !MayServe(input, record.Secondary))
        {
            return null;
        }

        if (input.Facts(record.Primary) is { Schedulable: false } or { Excluded: true })
        {
            return new(
                record.Secondary, false, $"{record.Primary} is {(input.Facts(record.Primary)!.Schedulable ? "excluded" : "cordoned")}");
        }

        if (input.Replica(record.Primary) is { CannotRepair: true } && input.Spec.Failover.Policy != FailoverMode.Manual)
        {
            return new(record.Secondary, false, $"the disk of {record.Primary} rejects writes");
        }

        // Only a change of the field moves the primary. Switching back after a failover would interrupt the guest a second time.
        string wanted = input.Spec.Placement.PrimaryNode;
        return input.PrimaryNodeBefore is { } before && before != wanted && wanted == record.Secondary
            ? new(wanted, false, $"placement.primaryNode is {wanted} now")
            : null;
    }

    private static bool MayServe(VolumeInput input, string node) =>
        input.Facts(node) is null or { Schedulable: true, Excluded: false, IsRemoved: false };
}
