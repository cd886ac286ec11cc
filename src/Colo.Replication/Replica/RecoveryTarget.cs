using Colo.Contracts;

namespace Colo.Replication;

/// <summary>The state that a promotion is to serve.</summary>
/// <param name="MaxUncheckpointedSeconds">The age of the oldest write that a return to the checkpoint may discard. 0: no limit.</param>
/// <param name="ExpectsEveryWrite">The caller does not know of a lost write cache.</param>
/// <param name="DefersStale">See <see cref="PrimaryReplicaOptions.DefersStale"/>.</param>
public readonly record struct RecoveryTarget(
    RecoveryPoint Point, uint MaxUncheckpointedSeconds, bool ExpectsEveryWrite = false, bool DefersStale = false);
