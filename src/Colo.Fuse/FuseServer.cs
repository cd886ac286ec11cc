using System.Runtime.InteropServices;
using System.Text;
using Colo.Blocks;
using Colo.Linux.Devices;
using Microsoft.Extensions.Logging;

namespace Colo.Fuse;

internal sealed class FuseServer
{
    /// <summary>The default of 12 asynchronous requests throttles the direct I/O of a loop device.</summary>
    private const ushort MaxBackground = 256;

    private const ushort CongestionThreshold = MaxBackground * 3 / 4;

    /// <summary>A batch ends after this many bytes of requests, so that the secondary can work while the next ones are read.</summary>
    private const int MaxBatchBytes = 64 << 10;

    /// <summary>The name never changes.</summary>
    private const ulong ForeverSeconds = uint.MaxValue;

    private const uint DirectoryMode = 0x4000 | 0x140; // r-x------
    private const uint FileMode = 0x8000 | 0x180; // rw-------
    private const int BlockBytes = 4096;
    private const int ENOENT = 2;
    private const int ENOSYS = 38;

    private readonly string fileName;
    private readonly IBlockDevice disk;
    private readonly ILogger log;
    private readonly SlotQueue[] queues;
    private readonly CommitPredictor commits = new();
    private readonly List<RequestSlot> leftOver = [];
    private readonly TaskCompletionSource ended = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly TaskCompletionSource suspended = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private int readers;
    private int inFlight;
    private volatile bool isSuspended;
    private long failedWrites;
    private volatile bool isAttached;

    /// <param name="disk">Not owned.</param>
    /// <param name="memory">May contain requests of the previous process.</param>
    /// <param name="isNew">True if no process has served this file system before.</param>
    public FuseServer(
        string fileName, IBlockDevice disk, IReadOnlyList<FuseChannel> channels, RequestMemory memory, bool isNew, ILogger log)
    {
        (this.fileName, this.disk, this.log, isAttached) = (fileName, disk, log, !isNew);
        queues = [.. channels.Select((channel, index) => CreateQueue(channel, [.. memory.SlotsOf(index)]))];
        readers = queues.Length;
    }

    /// <summary>Completes when the file system has ended and the disk has executed all requests.</summary>
    public Task Ended => ended.Task;

    public void Start() => StartThread(Recover);

    /// <summary>Leaves new requests in their slots, for the next process. Completes when the disk has executed the others.</summary>
    public Task SuspendAsync()
    {
        isSuspended = true;
        Interlocked.Increment(ref inFlight);
        EndRequest();
        return suspended.Task;
    }

    internal long FailedWrites => Volatile.Read(ref failedWrites);

    internal void Complete(RequestSlot slot, BlockStatus status)
    {
        if (status is not (BlockStatus.Ok or BlockStatus.NotSupported) && slot.Header.Opcode != Opcode.Read)
        {
            Interlocked.Increment(ref failedWrites);
        }

        if (slot.Header.Opcode == Opcode.FSync)
        {
            commits.EndFlush(slot.Ticket, status == BlockStatus.Ok);
        }
        else if (slot.Header.Opcode != Opcode.Read)
        {
            commits.EndChange(slot.Ticket, status == BlockStatus.Ok);
        }

        // The owner may close the disk while requests are pending. Leave those that fail to the next process.
        if (!isSuspended || status == BlockStatus.Ok)
        {
            Answer(slot, status);
            slot.Queue.Return(slot);
        }

        EndRequest();
    }

    internal BlockStatus DiskThrew(Opcode request, Exception exception)
    {
        log.DiskThrew(exception, fileName, request);
        return BlockStatus.IoError;
    }

    private static void Answer(RequestSlot slot, BlockStatus status)
    {
        if (status != BlockStatus.Ok)
        {
            slot.Answer((int)status);
        }
        else if (slot.Header.Opcode == Opcode.Read)
        {
            slot.Answer(slot.Data(Transfer(slot).LengthBytes).Span);
        }
        else if (slot.Header.Opcode == Opcode.Write)
        {
            slot.Answer(new WriteOut { LengthBytes = Transfer(slot).LengthBytes });
        }
        else
        {
            slot.Answer(0);
        }
    }

    private void EndRequest()
    {
        if (Interlocked.Decrement(ref inFlight) == 0 && isSuspended)
        {
            suspended.TrySetResult();
        }
    }

    private SlotQueue CreateQueue(FuseChannel channel, Memory<byte>[] slots)
    {
        SlotQueue queue = new(channel) { Capacity = slots.Length };
        foreach (Memory<byte> memory in slots)
        {
            RequestSlot slot = new(this, queue, channel, memory);
            if (slot.IsEmpty)
            {
                queue.Return(slot);
            }
            else
            {
                leftOver.Add(slot);
            }
        }

        return queue;
    }

    /// <summary>
    /// The former process may have executed and answered a request without emptying its slot. Its caller may have written newer data
    /// since, so such a request must not be executed again.
    /// </summary>
    private void Recover()
    {
        foreach (RequestSlot slot in leftOver)
        {
            if (slot.IsWaiting)
            {
                Serve(slot);
            }
            else
            {
                slot.Queue.Return(slot);
            }
        }

        foreach (SlotQueue queue in queues)
        {
            queue.Drain();
        }

        foreach (SlotQueue queue in queues)
        {
            StartThread(() => Read(queue));
        }
    }

    private void Read(SlotQueue queue)
    {
        // The former process may have died during a batch.
        queue.Channel.SetBlocking(true);
        RequestSlot slot = queue.Take();
        while (slot.Receive())
        {
            if (Volatile.Read(ref inFlight) == 0)
            {
                Serve(slot);
            }
            else
            {
                ServeBatch(slot, queue);
            }

            slot = queue.Take();
        }

        queue.Return(slot);
        queue.Drain();
        if (Interlocked.Decrement(ref readers) == 0)
        {
            ended.SetResult();
        }
    }

    /// <summary>
    /// Also serves the requests that already wait in the kernel, so that one send takes them all to another node. Nothing is sent before
    /// the batch ends, so it waits neither for a request nor for a slot.
    /// </summary>
    private void ServeBatch(RequestSlot first, SlotQueue queue)
    {
        using IoBatch.Scope batch = IoBatch.Begin();
        queue.Channel.SetBlocking(false);
        long bytes = first.Header.Length;
        Serve(first);
        for (int served = 1; served < queue.Capacity && bytes < MaxBatchBytes && queue.TryTake() is { } slot; served++)
        {
            if (!slot.Receive())
            {
                queue.Return(slot);
                break;
            }

            bytes += slot.Header.Length;
            Serve(slot);
        }

        queue.Channel.SetBlocking(true);
    }

    private void Serve(RequestSlot slot)
    {
        Interlocked.Increment(ref inFlight);
        if (isSuspended)
        {
            EndRequest();
            return;
        }

        switch (slot.Header.Opcode)
        {
            case Opcode.Read or Opcode.Write or Opcode.FSync or Opcode.FAllocate:
                slot.CompleteAfter(Execute(slot));
                return;
            case Opcode.Forget or Opcode.BatchForget or Opcode.Interrupt:
                break; // These have no answer. An interrupted caller waits for the disk.
            case Opcode.Init:
                slot.Answer(Negotiate(MemoryMarshal.Read<InitIn>(slot.Body)));
                break;
            case Opcode.Lookup when Encoding.UTF8.GetString(slot.Body[..^1]) == fileName:
                slot.Answer(new EntryOut
                {
                    Node = FuseProtocol.FileNode, EntryValidSeconds = ForeverSeconds, Attributes = AttributesOf(FuseProtocol.FileNode),
                });
                break;
            case Opcode.Lookup:
                slot.Answer(ENOENT);
                break;
            case Opcode.GetAttr:
                slot.Answer(new AttrOut { Attributes = AttributesOf(slot.Header.Node) });
                break;
            case Opcode.Open:
                slot.Answer(new OpenOut { Flags = OpenFlags.DirectIo | OpenFlags.NoFlush | OpenFlags.ParallelDirectWrites });
                break;
            case Opcode.StatFs:
                slot.Answer(
                    new StatFsOut { BlockBytes = BlockBytes, FragmentBytes = BlockBytes, NameBytes = DescriptorSocket.MaxNameBytes });
                break;
            case Opcode.Release:
                slot.Answer(0);
                break;
            default:
                slot.Answer(ENOSYS);
                break;
        }

        slot.Queue.Return(slot);
        EndRequest();
    }

    /// <summary>From now on every sync reaches the disk, which may hold unflushed writes of an earlier device.</summary>
    public void NoteAttached() => isAttached = true;

    /// <summary>A request that throws must not end the process: the next one would find it in its slot, and end too.</summary>
    private ValueTask<BlockStatus> Execute(RequestSlot slot)
    {
        Opcode opcode = slot.Header.Opcode;
        try
        {
            if (opcode == Opcode.FSync)
            {
                // The kernel syncs a file when it attaches it to a loop device. That must not wait for a disk that does not answer yet.
                long? covered = null;
                bool isNeeded = isAttached && commits.BeginFlush(out covered);
                slot.Ticket = covered;
                return isNeeded ? disk.FlushAsync() : new(BlockStatus.Ok);
            }

            if (opcode == Opcode.Read)
            {
                TransferIn read = Transfer(slot);
                return disk.ReadAsync(read.OffsetBytes, slot.Data(read.LengthBytes));
            }

            if (opcode == Opcode.FAllocate)
            {
                slot.Ticket = commits.BeginChange(writeBytes: null);
                return Allocate(MemoryMarshal.Read<FAllocateIn>(slot.Body));
            }

            TransferIn write = Transfer(slot);
            slot.Ticket = commits.BeginChange(write.LengthBytes);
            RequestFlags flags = slot.Ticket is null ? RequestFlags.None : RequestFlags.ForceUnitAccess;
            return disk.WriteAsync(write.OffsetBytes, slot.Data(write.LengthBytes), flags);
        }
        catch (Exception e)
        {
            return new(DiskThrew(opcode, e));
        }
    }

    /// <summary>A discard arrives as a hole, which must read as zeroes. The kernel writes them if the disk cannot zero fast.</summary>
    private ValueTask<BlockStatus> Allocate(FAllocateIn request)
    {
        BlockRange range = new(request.OffsetBytes, request.LengthBytes);
        return (request.Mode & ~FuseProtocol.FALLOC_FL_KEEP_SIZE) switch
        {
            FuseProtocol.FALLOC_FL_PUNCH_HOLE => disk.WriteZeroesAsync(range, RequestFlags.MayUnmap | RequestFlags.FastOnly),
            FuseProtocol.FALLOC_FL_ZERO_RANGE => disk.WriteZeroesAsync(range),
            _ => new(BlockStatus.NotSupported),
        };
    }

    private static TransferIn Transfer(RequestSlot slot) => MemoryMarshal.Read<TransferIn>(slot.Body);

    private static InitOut Negotiate(InitIn offer) => new()
    {
        Major = FuseProtocol.Major,
        Minor = Math.Min(offer.Minor, FuseProtocol.Minor),
        MaxReadahead = offer.MaxReadahead,
        Flags = offer.Flags & InitFlags.AsyncDio,
        MaxBackground = MaxBackground,
        CongestionThreshold = CongestionThreshold,
        MaxWrite = RequestMemory.MaxTransferBytes,
        TimeGranularity = 1,
    };

    /// <summary>The kernel does not cache the attributes, so it sees when the disk has grown.</summary>
    private Attributes AttributesOf(ulong node) => node == FuseProtocol.FileNode
        ? new Attributes { Inode = node, Mode = FileMode, Links = 1, LengthBytes = disk.LengthBytes, BlockBytes = BlockBytes }
        : new Attributes { Inode = node, Mode = DirectoryMode, Links = 2, BlockBytes = BlockBytes };

    private static void StartThread(ThreadStart run) => BackgroundThread.Start("fuse", () =>
    {
        CallerThread.MustOutliveDisks = true;
        run();
    });
}
