using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Volumes;

namespace Colo.Operator.Standbys;

/// <summary>Shows the outage of a target before the next backup fails. The <see cref="SiteGuard"/> reads each target anyway.</summary>
internal sealed class BackupReach(SiteGuard guard) : IVolumeCondition
{
    public string Type => ConditionType.BackupsReachable;

    public VolumeCondition? Of(ObjectKey volume, VolumeCondition? before, ReplicatedVolumeStatus status) => guard.LooksAt(volume) switch
    {
        null => null,
        var looks when looks.FirstOrDefault(look => look.Failure is not null) is (var target, { } failure, _) => new()
        {
            Type = Type,
            Status = "False",
            Reason = ConditionReason.TargetFails,
            Message = $"the backup target {target} cannot be read ({failure})",
        },

        // A new leader keeps the condition until it has looked.
        var looks when before is null || looks.Any(look => !look.HasAnswered) => null,
        _ => new() { Type = Type, Status = "True", Reason = ConditionReason.AsExpected, Message = "" },
    };
}
