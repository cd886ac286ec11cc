using Colo.Nbd.Server;
using Colo.Simulation.Checks;
using Colo.Simulation.Engine;

namespace Colo.Simulation.World;

/// <summary>One end of a simulated TCP connection. A send never blocks. A read blocks the calling fiber.</summary>
internal sealed class SimStream(SimNetwork network, SimProcess owner, string node, string peerNode, string name)
    : Stream, INonBlockingSend, IAbortable
{
    private static readonly TimeSpan TakenCheckInterval = TimeSpan.FromMilliseconds(1);

    private readonly Queue<byte[]> heldUp = new();
    private readonly Queue<byte[]> arrived = new();
    private SimStream? peer;
    private int readOfFirst;
    private long sentBytes;
    private long receivedBytes;
    private Fiber? reader;
    private long notBefore;
    private bool finArrived;
    private bool peerHasClosed;
    private bool isReset;
    private bool isClosed;
    private bool finHeldUp;
    private bool silenceWatched;
    private bool isHeldBack;

    public SimProcess Owner => owner;

    public string Node => node;

    public string PeerNode => peerNode;

    public string Name => name;

    /// <summary>Checks the messages in both directions.</summary>
    public Wire? Watched { get; set; }

    public bool IsClient { get; set; }

    public override bool CanRead => true;

    public override bool CanSeek => false;

    public override bool CanWrite => true;

    public override long Length => throw new NotSupportedException();

    public override long Position
    {
        get => throw new NotSupportedException();
        set => throw new NotSupportedException();
    }

    public static void Join(SimStream one, SimStream other) => (one.peer, other.peer) = (other, one);

    public override int Read(Span<byte> buffer)
    {
        Fiber fiber = Fiber.Current ?? throw new InvalidOperationException($"{name} is read by the pool's thread");
        while (true)
        {
            fiber.ThrowIfKilled();
            if (isClosed)
            {
                throw new ObjectDisposedException(name);
            }

            if (arrived.TryPeek(out byte[]? first))
            {
                int length = Math.Min(buffer.Length, first.Length - readOfFirst);
                first.AsSpan(readOfFirst, length).CopyTo(buffer);
                readOfFirst += length;
                if (readOfFirst == first.Length)
                {
                    arrived.Dequeue();
                    readOfFirst = 0;
                }

                return length;
            }

            if (isReset)
            {
                throw new IOException($"{name}: connection reset by peer");
            }

            if (finArrived)
            {
                return 0;
            }

            reader = fiber;
            fiber.Wait();
            reader = null;
        }
    }

    public override int Read(byte[] buffer, int offset, int count) => Read(buffer.AsSpan(offset, count));

    public override void Write(ReadOnlySpan<byte> buffer) => TrySend(buffer);

    public override void Write(byte[] buffer, int offset, int count) => TrySend(buffer.AsSpan(offset, count));

    public override long Seek(long offset, SeekOrigin origin) => throw new NotSupportedException();

    public override void SetLength(long value) => throw new NotSupportedException();

    public override void Flush()
    {
    }

    public int TrySend(ReadOnlySpan<byte> buffer)
    {
        if (owner.IsDead)
        {
            throw new ProcessKilledException();
        }

        if (isClosed || isReset)
        {
            throw new IOException($"{name}: broken pipe");
        }

        Watched?.Observe(IsClient, buffer);
        sentBytes += buffer.Length;
        byte[] bytes = buffer.ToArray();
        if (IsHeldUp)
        {
            heldUp.Enqueue(bytes);
            WatchSilence();
            peer!.WatchSilence();
        }
        else
        {
            Send(() => peer!.Arrive(bytes));
        }

        return buffer.Length;
    }

    /// <summary>Holds back sent data, as a path that drops large packets does. Keepalives and other connections pass.</summary>
    public void HoldBack() => isHeldBack = true;

    public void LetThrough()
    {
        isHeldBack = false;
        SendHeldUp();
    }

    /// <summary>Retransmits the held data. The kernel does that even after the socket was closed.</summary>
    public void SendHeldUp()
    {
        if (isHeldBack || network.IsCut(node, peerNode))
        {
            return;
        }

        while (heldUp.TryDequeue(out byte[]? bytes))
        {
            Send(() => peer!.Arrive(bytes));
        }

        if (finHeldUp)
        {
            finHeldUp = false;
            network.Forget(this);
            Send(() => peer!.Finish());
        }
    }

    public void Abort() => Dispose();

    public bool IsPeerGone => peerHasClosed || isReset || isClosed;

    public bool DetectsDisconnectLate => true;

    public bool? WaitUntilAcknowledged(Func<bool> isObsolete)
    {
        Fiber fiber = Fiber.Current ?? throw new InvalidOperationException("only a connection's own thread waits for its client");
        while (peer!.receivedBytes < sentBytes && !IsPeerGone)
        {
            if (isObsolete())
            {
                return null;
            }

            network.Engine.After(TakenCheckInterval, fiber.ResumeSoon);
            fiber.Wait();
        }

        return !IsPeerGone;
    }

    public void EndReceiving()
    {
        finArrived = true;
        reader?.ResumeSoon();
    }

    /// <summary>Closes this end without notifying the peer.</summary>
    public void Vanish()
    {
        isClosed = true;
        network.Forget(this);
        peer?.WatchSilence();
    }

    /// <summary>Resets the connection, as a middlebox or a keepalive timeout does.</summary>
    public void Break()
    {
        if (!isReset && !isClosed)
        {
            isReset = true;
            network.Forget(this);
            owner.Do(() => reader?.ResumeSoon());
        }
    }

    protected override void Dispose(bool disposing)
    {
        if (!isClosed)
        {
            isClosed = true;
            reader?.ResumeSoon();
            if (IsHeldUp)
            {
                finHeldUp = true;
                peer?.WatchSilence();
            }
            else
            {
                network.Forget(this);
                Send(() => peer!.Finish());
            }
        }

        base.Dispose(disposing);
    }

    private bool IsHeldUp => heldUp.Count > 0 || isHeldBack || network.IsCut(node, peerNode);

    private void Send(Action arrival)
    {
        // TCP delivers in order.
        long at = Math.Max(network.Engine.Now + network.Delay(node, peerNode).Ticks, notBefore);
        notBefore = at;
        network.Engine.After(new TimeSpan(at - network.Engine.Now), arrival);
    }

    private void Arrive(byte[] bytes)
    {
        if (isClosed || isReset)
        {
            // A closed socket replies with a reset.
            peer?.Break();
            return;
        }

        receivedBytes += bytes.Length;
        owner.Do(() =>
        {
            arrived.Enqueue(bytes);
            reader?.ResumeSoon();
        });
    }

    private void Finish()
    {
        network.Forget(this);
        owner.Do(() =>
        {
            finArrived = peerHasClosed = true;
            reader?.ResumeSoon();
        });
    }

    /// <summary>Resets the connection if the peer stays unreachable for the keepalive timeout.</summary>
    private void WatchSilence()
    {
        if (silenceWatched || isClosed)
        {
            return;
        }

        silenceWatched = true;
        network.Engine.After(SimNetwork.PeerSilence, () =>
        {
            silenceWatched = false;
            if ((peer!.isClosed && !peer.finHeldUp) || peer.isReset || network.IsCut(node, peerNode) || network.IsCut(peerNode, node))
            {
                Break();
            }
        });
    }
}
