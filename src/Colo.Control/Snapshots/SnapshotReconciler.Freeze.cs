using Colo.Contracts;

namespace Colo.Control;

public sealed partial class SnapshotReconciler
{
    /// <summary>Runs the cut while the filesystems that pods have mounted from these volumes are frozen.</summary>
    /// <inheritdoc cref="GuestFreeze.CutAsync"/>
    public static async Task<(SnapshotConsistency State, string? Fault)> CutFrozenAsync(
        IReadOnlyList<SnapshotReconciler> volumes, FreezePolicy policy, Func<Task> cut, CancellationToken token)
    {
        Users[] before = await Task.WhenAll(volumes.Select(volume => volume.FindUsersAsync(token)));
        Freeze[] freezes = [.. volumes.Zip(before, (volume, users) => users.Consumers.Select(volume.FreezeOn)).SelectMany(own => own)];
        string? fault = await Freeze.CutAsync(freezes, policy, cut, token);
        Users[] after = await Task.WhenAll(volumes.Select(volume => volume.FindUsersAsync(token)));
        fault ??= before.Concat(after).Any(users => users.HasGuest) ? "an NBD client uses the volume"
            : before.Zip(after).Any(pair => !pair.First.Consumers.SequenceEqual(pair.Second.Consumers)) ? "its pod has started or stopped"
            : null;
        return fault is not null ? (SnapshotConsistency.CrashConsistent, fault)
            : (freezes.Length > 0 ? SnapshotConsistency.Frozen : SnapshotConsistency.Stopped, null);
    }

    private async Task<Users> FindUsersAsync(CancellationToken token)
    {
        VolumeRecord record = await UseRecordAsync(records.ReadAsync(token))
            ?? throw new SnapshotException(SnapshotRefusal.VolumeNotReady, "the volume's record is being rebuilt");
        bool hasGuest = record.Consumers.Count == 0
            && await agents.PollAsync(uid, [record.Primary], token) is not [{ Volume.GuestConnections: 0 }];
        return new(record.Consumers, hasGuest);
    }

    private Freeze FreezeOn(VolumeConsumer consumer) => new(
        async (id, ends, options) =>
            await agents.Client(consumer.Node).FreezeFilesystemAsync(new() { Uid = uid, FreezeId = id, EndsFreeze = ends }, options),
        $"the agent on {consumer.Node}",
        time);

    private sealed record Users(IReadOnlyList<VolumeConsumer> Consumers, bool HasGuest);
}
