using Colo.Nbd.Server;

namespace Colo.Agent.Volumes;

/// <summary>
/// Knows which volumes have a guest on this node. Open connections are not enough, because QEMU reconnects only at its next request.
/// So a guest that an agent has disconnected still counts, also for the next agent.
/// </summary>
public sealed partial class GuestEndpoints
{
    /// <summary>A crash forgets a guest that has connected within this time. That guest is booting, so it reconnects at once.</summary>
    private static readonly TimeSpan GuestNoteInterval = TimeSpan.FromMilliseconds(500);

    private ITimer? guestNoteTimer;

    /// <summary>The UIDs of the volumes with a guest that could not reconnect if the replica left this node.</summary>
    internal string[] VolumesThatMustStay()
    {
        lock (guard)
        {
            return [.. sockets.Where(socket => socket.Value.HasGuestNote || vms.HasDisk(socket.Key)).Select(socket => socket.Key)];
        }
    }

    private void UpdateGuestNotes()
    {
        lock (guard)
        {
            foreach (VolumeSocket socket in sockets.Values)
            {
                try
                {
                    UpdateGuestNote(socket);
                }
                catch (Exception e)
                {
                    // In a timer's callback, the exception would end the process.
                    log.PeriodicWorkCrashed(socket.Spec.Uid, e);
                }
            }
        }
    }

    /// <summary>The caller holds the lock. A protected VM needs no note, because its directory shows whether it still runs.</summary>
    private void UpdateGuestNote(VolumeSocket socket)
    {
        if (isStopping)
        {
            return;
        }

        // A writer is the awaited guest or its successor. A reader may be a backup tool.
        socket.AwaitsGuest = socket.AwaitsGuest && socket.Exports.All(export => export.Metrics.Snapshot(NbdOperation.Write).Requests == 0);
        bool isConnected = options.ServesAllVolumes
            ? socket.Server!.ConnectionCount > 0
            : socket.Exports.Any(export => export.Connections.Count > 0);
        bool hasGuest = socket.HasReplica && (isConnected || socket.AwaitsGuest) && !vms.HasDisk(socket.Spec.Uid);
        if (hasGuest != socket.HasGuestNote)
        {
            socket.HasGuestNote = hasGuest;
            notes.SetHasGuest(socket.Spec.Uid, hasGuest);
        }
    }
}
