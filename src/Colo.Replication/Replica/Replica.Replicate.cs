using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

public sealed partial class Replica
{
    public Task StartAsync(long term, PeerSpec? peer, ResyncMode resync, CancellationToken token) => SerialAsync(
        async () =>
        {
            RequireTerm(term);
            if (secondary is not null)
            {
                await StartSecondaryAsync(resync);
            }
            else
            {
                await AttachLockedAsync(peer, resync, token);
            }
        },
        token);

    public async Task AttachAsync(long term, PeerSpec? peer, ResyncMode resync, bool wait, CancellationToken token)
    {
        await SerialAsync(
            async () =>
            {
                RequireTerm(term);
                await AttachLockedAsync(peer, resync, token);
            },
            token);
        if (wait && primary is { } source)
        {
            await source.WhenInSyncAsync(token);
        }
    }

    public async Task<CheckpointReply> CheckpointAsync(long term, CancellationToken token)
    {
        // Runs without the gate, because another call may hold it while it waits for the peer.
        RequireTerm(term);
        return primary is { } source ? await source.CheckpointAsync(token)
            : secondary is { } target ? await target.CheckpointAsync()
            : throw NotServing();
    }

    /// <summary>Runs without the gate, like a checkpoint.</summary>
    public Task StartVerifyAsync(long term, string id, long bytesPerSecond, IReadOnlyList<BlockRange>? first = null)
    {
        RequireTerm(term);
        return RequirePrimary().StartVerifyAsync(id, bytesPerSecond, first);
    }

    public Task DetachAsync(long term, string node, CancellationToken token) => SerialAsync(
        async () =>
        {
            RequireTerm(term);
            PrimaryRole role = RequirePrimary();
            await role.DetachAsync(node, token);
            bool hasPeerLeft = node.Length > 0 && role.Replica.ServeState != ServeState.Degraded;
            await metadata.UpdateAsync(known => role.WithPartner(known) with { Started = known.Started && hasPeerLeft });
        },
        token);

    public Task StopAsync(
        long term, bool failover, RecoveryTarget recovery, bool waitForSecondary, CancellationToken token) => SerialAsync(
        async () =>
        {
            if (secondary is not null && failover)
            {
                RequireTerm(term, mayRaise: true);
                promotion = new(term);
                try
                {
                    await PromoteAsync(term, recovery, waitForSecondary);
                }
                finally
                {
                    promotion = null;
                }
            }
            else if (secondary is { } target)
            {
                RequireTerm(term);
                await target.StopAsync();
                await metadata.UpdateAsync(known => known with { Stopped = true });
            }
            else if (failover && recovery.Point != RecoveryPoint.Unspecified)
            {
                // The caller retries a promotion whose reply was lost. A secondary that was attached since then stays attached.
                RequireTerm(term);
                RequirePrimary();
            }
            else
            {
                RequireTerm(term);
                await RequirePrimary().StopAsync(failover, token);
                await metadata.UpdateAsync(known => known with { Stopped = true });
            }
        },
        token);

    private async Task AttachLockedAsync(PeerSpec? peer, ResyncMode resync, CancellationToken token)
    {
        PrimaryRole source = RequirePrimary();
        PeerSpec target = peer ?? metadata.Current.Spec.Peer
            ?? throw new VolumeFaultException(VolumeFaultKind.InvalidArgument, "peer: neither this call nor Prepare names one");
        ReplicaSpec spec = metadata.Current.Spec;
        bool isFurther = source.Replica.Peers.FirstOrDefault() is { } partner && partner.Node != target.Node;
        VolumeRecord? record = isFurther || (spec.Peer ?? target).Node != target.Node
            ? await RecordCheck.ReadAsync(RecordsOf(spec), token) : null;
        RecordCheck.RequireSecondary(record, target);
        await metadata.UpdateAsync(s => isFurther
            ? s.Knowing(target, record)
            : s with { Spec = s.Spec with { Peer = target }, Started = true, Stopped = false });
        await source.AttachAsync(target, resync, token);
        if (resync == ResyncMode.None && !isFurther)
        {
            await FirstCheckpointAsync(source, token);
        }
    }

    /// <summary>
    /// Ends the filling phase of a secondary that expected a resync. If the checkpoint fails (for example, on a QEMU whose replication was
    /// not started), the secondary is detached, so that the caller can retry.
    /// </summary>
    private async Task FirstCheckpointAsync(PrimaryRole source, CancellationToken token)
    {
        try
        {
            await source.CheckpointAsync(token);
        }
        catch (VolumeFaultException)
        {
            await source.DetachAsync("", token);
            await metadata.UpdateAsync(s => s with { Started = false });
            throw;
        }
    }

    private async Task StartSecondaryAsync(ResyncMode resync)
    {
        bool hasNewSettings = metadata.Current is { Started: false, Spec: var spec } && spec.Buffer != spec.WantedBuffer;
        if (await secondary!.NeedsResetAsync(resync) || hasNewSettings)
        {
            await ResetSecondaryAsync();
        }

        await secondary.StartAsync(resync);
        await metadata.UpdateAsync(s => s with { Started = true, Stopped = false });
    }

    /// <summary>Called on any thread when the secondary has missed writes.</summary>
    private void OnStale(SecondaryRole which) => RunInBackground(async () =>
    {
        try
        {
            if (ReferenceEquals(secondary, which))
            {
                await ResetSecondaryAsync();
            }
        }
        catch (VolumeFaultException)
        {
            // The status reports it as the replica's fault.
        }
    });

    /// <summary>Reopens a secondary that missed writes, with empty buffers. The resync follows the next Start.</summary>
    private async Task ResetSecondaryAsync()
    {
        await CloseLockedAsync("it missed writes", TimeSpan.Zero);
        await OpenOrFaultAsync("waiting for a resync", async () =>
        {
            files.Buffers(metadata.Current.Spec).Clear();
            await metadata.UpdateAsync(s => s with { Started = false, Spec = s.Spec with { Buffer = s.Spec.WantedBuffer } });
        });
    }
}
