namespace Colo.Nbd.Server.Transmission;

// TCP may deliver the requests of a killed client minutes later, when its successor is already writing. So after a newer
// connection has sent its first request, or any other its first change, this client must pass a liveness probe.
internal sealed partial class TransmissionSession
{
    /// <summary>
    /// Holds back new requests until a probe succeeds, because another connection is about to start its first request or change.
    /// <paramref name="entry"/> is its number from <see cref="NbdExport.Entries"/>.
    /// </summary>
    public void RequireProbe(long entry)
    {
        lock (gate)
        {
            WaitWhile(() => hasTurn && !closed);
            Interlocked.Exchange(ref probeRequiredBy, Math.Max(probeRequiredBy, entry));
        }
    }

    /// <summary>Allows one probe at a time. All waiting threads share its result.</summary>
    /// <param name="isObsolete">Returns true if the caller no longer needs the probe.</param>
    /// <param name="takesTurn">Makes newer connections wait for the next <see cref="Pump"/>, so that they cannot starve this one.</param>
    /// <returns>False if <paramref name="isObsolete"/> became true.</returns>
    public bool TryBeginProbe(Func<bool> isObsolete, bool takesTurn)
    {
        lock (gate)
        {
            WaitWhile(() => isProbing && !isObsolete());
            if (isObsolete())
            {
                return false;
            }

            hasTurn |= takesTurn;
            isProbing = true;
            return true;
        }
    }

    /// <param name="entries">The value of <see cref="NbdExport.Entries"/> before a successful probe, otherwise null.</param>
    public void EndProbe(long? entries)
    {
        lock (gate)
        {
            isProbing = false;
            Volatile.Write(ref aliveSince, Math.Max(aliveSince, entries ?? 0));
            threads.PulseAll(gate);
        }
    }

    /// <summary>Waits until a probe can be sent. Returns false if it cannot and no pending request will produce a reply.</summary>
    public bool WaitUntilCanProbe(bool isOwner)
    {
        WaitWhile(() => HasPending && !replies.CanSendProbe(isOwner));
        return replies.CanSendProbe(isOwner);
    }

    public void WaitUntilPumpedOrProbed(long entry) => WaitWhile(() => pumping && HasUnprobedRequests(entry));

    /// <summary>True if requests are pending or starting, and the client has passed no probe since that entry was drawn.</summary>
    public bool HasUnprobedRequests(long entry) => (pumping || HasPending) && Volatile.Read(ref aliveSince) < entry;
}
