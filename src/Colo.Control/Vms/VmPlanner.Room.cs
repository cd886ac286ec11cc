using Colo.Contracts;

namespace Colo.Control;

// A VM starts only where its kubelet would admit it, and is Protected only if its other node would.
public static partial class VmPlanner
{
    /// <summary>The VM boots on a secondary of its disks if their primary lacks room. The disks then follow it.</summary>
    private static string NodeWithRoom(VmInput input, string node) =>
        input.Room.LackNow(node) is not null && OtherNode(input, node) is [_, ..] other && input.AcceptsVms(other)
        && IsProtectedOn(input, other) && input.Room.LackNow(other) is null
            ? other
            : node;

    private static VmPlan? WithoutRoomOn(VmInput input, string other) =>
        input.WantsSecondary
            ? input.Room.LackNow(other, isSecondary: true) is { } ofSecondary
                ? NotProtected(VmStatusReason.NoRoom, $"no secondary VM can start, because {ofSecondary}")
                : null
        : input.Room.LackAfterLoss(input.Record.Primary!.Node, other) is { } lack
            ? NotProtected(VmStatusReason.NoRoom, $"it could not boot again if {input.Record.Primary.Node} is lost, because {lack}")
        : null;
}
