namespace Colo.Nbd.Transmission;

// TCP may deliver the requests of a killed client minutes later, when its successor is already writing. So after a newer
// connection has sent a request, this client must pass a liveness probe before its next request starts.
internal sealed partial class TransmissionSession
{
    /// <summary>
    /// Holds back new requests until a probe succeeds, because connection number <paramref name="entry"/> is about to start its first
    /// request.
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
    public bool WaitUntilCanProbe()
    {
        WaitWhile(() => HasPending && !replies.CanSendProbe);
        return replies.CanSendProbe;
    }

    public void WaitUntilPumped() => WaitWhile(() => pumping);

    /// <summary>
    /// True if requests are pending or starting, and the client has passed no probe since connection number <paramref name="entry"/>
    /// arrived.
    /// </summary>
    public bool HasUnprobedRequests(long entry) => (pumping || HasPending) && Volatile.Read(ref aliveSince) < entry;
}
