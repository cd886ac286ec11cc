using static Colo.Replication.VolumeFaultException;

namespace Colo.Replication;

// The calls of a secondary VM. They run without the gate, because a promotion holds it while it waits for the VM.
public sealed partial class Replica
{
    /// <summary>Half of what the NBD server allows for a handshake.</summary>
    private static readonly TimeSpan TakeoverWait = TimeSpan.FromSeconds(5);

    /// <summary>The VM with this fencing token, while it follows or waits for its promotion. Otherwise null.</summary>
    public Follower? FollowerOf(long fencingToken) =>
        (secondary?.Replica.Follower ?? promotion?.Follower) is { Outcome.IsCompleted: false } found && found.Token == fencingToken
            ? found
            : null;

    /// <summary>Returns why the VM with this fencing token cannot follow now, or null.</summary>
    public async Task<string?> FollowRefusalAsync(long fencingToken, CancellationToken token) =>
        secondary is { } role ? await role.Followers.RefusalAsync(fencingToken, token) : NoSecondary;

    /// <summary>Makes the VM with this fencing token the follower of the secondary, and takes the first checkpoint.</summary>
    /// <exception cref="VolumeFaultException">The VM is refused, or the checkpoint failed.</exception>
    public async Task<Follower> FollowAsync(long fencingToken, CancellationToken token) => secondary is { } role
        ? await role.Followers.FollowAsync(fencingToken, token)
        : throw new VolumeFaultException(VolumeFaultKind.Precondition, NoSecondary);

    /// <summary>Notes that the follower has left COLO and continues. Returns when the disk is promoted for it. May be repeated.</summary>
    /// <exception cref="VolumeFaultException">Unavailable: retry. Precondition: this VM can never take over.</exception>
    public async Task TakeOverAsync(long fencingToken, CancellationToken token)
    {
        if (FollowerOf(fencingToken) is not { } follower)
        {
            // Only a promotion for this VM raises the token to its own.
            long used = (IsOpen ? lineage : null)?.Record.Guests.Token
                ?? throw new VolumeFaultException(VolumeFaultKind.Unavailable, $"the replica on {environment.NodeName} is not open");
            RefuseIf(used != fencingToken, $"the VM with fencing token {fencingToken} does not follow, and did not take over");
            return;
        }

        await (secondary?.Followers.TakeOverAsync(follower, token) ?? Task.CompletedTask);
        Task outcome = follower.Outcome;
        await outcome.WaitAsync(TakeoverWait, environment.Time, token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (!follower.Outcome.IsCompleted)
        {
            throw new VolumeFaultException(VolumeFaultKind.Unavailable, "the disk is not promoted yet");
        }

        await TakeOverAsync(fencingToken, token);
    }

    private string NoSecondary => $"the replica on {environment.NodeName} is not an open secondary";

    /// <summary>
    /// Runs before a primary serves. The disk has gone back to the follower's checkpoint, so every older connection must fail: by its
    /// token, or else by its ticket.
    /// </summary>
    private async Task FenceFormerGuestsAsync(ReplicaLineage own)
    {
        if (metadata.Current is { FollowerToken: > 0 and var fencingToken, Spec.Term: var term })
        {
            await own.AddGuestsAsync(new(new(Node: "", new(term, Number: 0, fencingToken)), OfOtherNode: null, fencingToken));
            await metadata.UpdateAsync(known => known with { FollowerToken = 0 });
        }
    }
}
