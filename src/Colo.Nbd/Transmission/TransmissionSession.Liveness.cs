namespace Colo.Nbd.Transmission;

// TCP may deliver the requests of a killed client minutes later, when its successor is already writing. So after a newer
// connection has sent a request, this client must pass a liveness probe before its next request starts.
internal sealed partial class TransmissionSession
{
    /// <summary>
    /// Tells that the connection that entered the export as number <paramref name="entry"/> is about to send its first request. This client may have been
    /// killed and replaced by that one, while the network still holds what it had sent: none of its requests begins until it is shown to live.
    /// </summary>
    public void Doubt(long entry)
    {
        lock (gate)
        {
            WaitWhile(() => hasTurn && !closed);
            Interlocked.Exchange(ref doubtedBy, Math.Max(doubtedBy, entry));
        }
    }

    /// <summary>One thread at a time asks whether the client lives: the answer is good for all who wait for it.</summary>
    /// <param name="isMoot">Ends the wait for the others.</param>
    /// <param name="takesTurn">What the client has sent so far is served by the next <see cref="Pump"/>, if it lives: who comes meanwhile waits for that.</param>
    /// <returns>False: <paramref name="isMoot"/> has become true.</returns>
    public bool TryBeginAsking(Func<bool> isMoot, bool takesTurn)
    {
        lock (gate)
        {
            WaitWhile(() => isAsked && !isMoot());
            if (isMoot())
            {
                return false;
            }

            hasTurn |= takesTurn;
            isAsked = true;
            return true;
        }
    }

    /// <param name="entries">The client was alive when as many connections had entered the export. Null: not known.</param>
    public void EndAsking(long? entries)
    {
        lock (gate)
        {
            isAsked = false;
            Volatile.Write(ref aliveSince, Math.Max(aliveSince, entries ?? 0));
            threads.PulseAll(gate);
        }
    }

    /// <summary>Returns when <see cref="ReplyQueue.TrySendSomething"/> can send. False: it cannot, and no request is with the device whose answer would change that.</summary>
    public bool WaitForAnswer()
    {
        WaitWhile(() => HasPending && !replies.CanSendSomething);
        return replies.CanSendSomething;
    }

    /// <summary>Returns when no request is being begun.</summary>
    public void WaitUntilPumped() => WaitWhile(() => pumping);

    /// <summary>Requests are with the device, or about to be, and it is not known whether the client that sent them lives beside the connection number <paramref name="entry"/>.</summary>
    public bool MayWorkForTheDead(long entry) => (pumping || HasPending) && Volatile.Read(ref aliveSince) < entry;
}
