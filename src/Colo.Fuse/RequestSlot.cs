using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using Colo.Blocks;
using Colo.Linux;
using Colo.Linux.Devices;

namespace Colo.Fuse;

/// <summary>
/// Holds one request, from before it is read until after it is answered. A length of 0 means that the slot is empty. The order is:
/// execute, answer, empty the slot. So a process that finds a request here either executes it again, or learns from the kernel that it
/// was answered.
/// </summary>
internal sealed class RequestSlot
{
    private readonly FuseServer server;
    private readonly FuseChannel channel;
    private readonly Memory<byte> memory;
    private readonly Memory<byte> data;
    private readonly Action completed;
    private ConfiguredValueTaskAwaitable<BlockStatus>.ConfiguredValueTaskAwaiter awaiter;

    /// <param name="channel">The kernel accepts a reply only on the channel of its request.</param>
    public RequestSlot(FuseServer server, SlotQueue queue, FuseChannel channel, Memory<byte> memory)
    {
        (this.server, Queue, this.channel, this.memory) = (server, queue, channel, memory);
        data = memory[FuseProtocol.WriteHeaderBytes..];
        completed = Completed;
    }

    public SlotQueue Queue { get; }

    /// <summary>The number of a commit, or of the last change that a flush covers. See <see cref="CommitPredictor"/>.</summary>
    public long? Ticket { get; set; }

    public ref readonly InHeader Header => ref MemoryMarshal.AsRef<InHeader>(memory.Span);

    public ReadOnlySpan<byte> Body => memory.Span[Unsafe.SizeOf<InHeader>()..(int)Header.Length];

    public bool IsEmpty => Header.Length == 0;

    public bool IsWaiting => channel.IsWaiting(Header.Unique);

    public bool Receive() => channel.Receive(memory.Span);

    public void Empty() => Volatile.Write(ref MemoryMarshal.AsRef<uint>(memory.Span), 0);

    /// <summary>Leaves the headers intact, so that the request can be executed again.</summary>
    public Memory<byte> Data(int lengthBytes) => data[..lengthBytes];

    /// <summary>The server completes the request when the disk has executed it. This may happen before the method returns.</summary>
    public void CompleteAfter(ValueTask<BlockStatus> call)
    {
        awaiter = call.ConfigureAwait(false).GetAwaiter();
        if (awaiter.IsCompleted)
        {
            Completed();
        }
        else
        {
            awaiter.UnsafeOnCompleted(completed);
        }
    }

    public void Answer(int errno) => channel.Answer(Header.Unique, errno, []);

    public void Answer(ReadOnlySpan<byte> body) => channel.Answer(Header.Unique, 0, body);

    public void Answer<T>(T body)
        where T : unmanaged => Answer(MemoryMarshal.AsBytes(new ReadOnlySpan<T>(in body)));

    private void Completed()
    {
        BlockStatus status;
        try
        {
            status = awaiter.GetResult();
        }
        catch (Exception e)
        {
            status = server.DiskThrew(Header.Opcode, e);
        }

        server.Complete(this, status);
    }
}

/// <summary>The empty slots of one channel. Its reader takes one for each request, and waits if all are in use.</summary>
internal sealed class SlotQueue(FuseChannel channel) : IBatchSink
{
    private readonly Lock gate = new();
    private readonly WakeSignal returned = new();
    private readonly Stack<RequestSlot> empty = new();

    public FuseChannel Channel => channel;

    public int Capacity { get; init; }

    public RequestSlot? TryTake()
    {
        lock (gate)
        {
            return empty.TryPop(out RequestSlot? slot) ? slot : null;
        }
    }

    public RequestSlot Take()
    {
        lock (gate)
        {
            while (empty.Count == 0)
            {
                returned.Wait(gate);
            }

            return empty.Pop();
        }
    }

    public void Return(RequestSlot slot)
    {
        slot.Empty();
        lock (gate)
        {
            empty.Push(slot);
        }

        // After a whole batch of answers, the reader finds a whole batch of requests.
        IoBatch.Defer(this);
    }

    void IBatchSink.FlushBatch() => returned.Wake();

    public void Drain()
    {
        lock (gate)
        {
            while (empty.Count < Capacity)
            {
                returned.Wait(gate);
            }
        }
    }
}
