using System.Buffers;
using System.Buffers.Binary;

namespace Colo.VmKeeper;

/// <summary>
/// Holds the frames of one card until their checkpoint. QEMU's comparison holds only IPv4, so a *marker* waits there in their place.
/// The guest stands still from the start of a checkpoint until the comparison releases its packets. So a frame that was here before a
/// marker left is in the checkpoint that returns this marker. Nothing else releases it.
/// </summary>
/// <remarks>
/// Each stream has QEMU's format: the length of the data in 32 bits, and then the data. With offloads, the data begins with a header of
/// virtio, and the length of that header follows the first length.
/// </remarks>
/// <param name="comparesPackets">IPv4 goes through the comparison itself, which releases it sooner if the secondary sends the same.</param>
internal sealed class FrameHold(Stream held, Stream released, Stream toCompare, Stream compared, bool comparesPackets, bool hasOffloads)
{
    /// <summary>Further frames are dropped, as by a switch. QEMU would stop if they were not read.</summary>
    private const int MaxHeldBytes = 16 << 20;

    /// <summary>The comparison drops the packets of a connection beyond 1,024.</summary>
    private const int MaxMarkers = 512;

    /// <summary>QEMU's largest frame has 68 KiB.</summary>
    private const int BufferBytes = 256 << 10;

    private const int TypeAt = 12, IpAt = TypeAt + 2, ProtocolAt = IpAt + 9, CountAt = IpAt + 20, MarkerBytes = CountAt + sizeof(long);
    private const ushort Ipv4 = 0x0800;

    /// <summary>RFC 3692 reserves it for experiments. A guest's packets with this protocol never reach the comparison.</summary>
    private const byte MarkerProtocol = 253;

    private readonly Lock gate = new();
    private readonly Queue<ArraySegment<byte>> batches = new();

    /// <summary>The counts in the markers that have not returned. A later marker also stands for one that QEMU has discarded.</summary>
    private readonly Queue<long> markers = new();
    private readonly int prefixBytes = (hasOffloads ? 2 : 1) * sizeof(int);

    /// <summary>Each counts bytes since the start: those that were held, that the last marker covers, and that were released.</summary>
    private long total, marked, freed;

    private delegate void FramesHandler(ReadOnlySpan<byte> frames);

    /// <summary>Completes when a stream has ended or failed. The frames that are still held are then lost.</summary>
    public Task RunAsync() => Task.WhenAny(Read(held, Hold), Read(compared, Release));

    private Task Read(Stream source, FramesHandler handle) => Task.Factory.StartNew(
        () =>
        {
            byte[] buffer = new byte[BufferBytes];
            for (int filled = 0; source.Read(buffer.AsSpan(filled)) is > 0 and var read;)
            {
                (int whole, filled) = (0, filled + read);
                while (SizeOfFirst(buffer.AsSpan(whole..filled)) is > 0 and var size)
                {
                    whole += size;
                }

                handle(buffer.AsSpan(0, whole));
                buffer.AsSpan(whole..filled).CopyTo(buffer);
                filled -= whole;
            }
        },
        CancellationToken.None, TaskCreationOptions.LongRunning, TaskScheduler.Default);

    /// <summary>With its lengths. Zero if the frame is incomplete.</summary>
    private int SizeOfFirst(ReadOnlySpan<byte> frames) =>
        BinaryPrimitives.TryReadUInt32BigEndian(frames, out uint length) && length <= frames.Length - prefixBytes
            ? prefixBytes + (int)length
            : 0;

    /// <summary>Begins at the Ethernet header.</summary>
    private ReadOnlySpan<byte> ContentOf(ReadOnlySpan<byte> frame) =>
        frame[Math.Min(frame.Length, prefixBytes + (hasOffloads ? BinaryPrimitives.ReadInt32BigEndian(frame[sizeof(int)..]) : 0))..];

    /// <summary>The comparison releases any other frame at once. See parse_packet_early in QEMU's net/colo.c.</summary>
    private static bool IsIpv4(ReadOnlySpan<byte> content) => content.Length >= CountAt
        && BinaryPrimitives.ReadUInt16BigEndian(content[TypeAt..]) == Ipv4 && content.Length >= IpAt + (4 * (content[IpAt] & 0xf));

    private void Hold(ReadOnlySpan<byte> frames)
    {
        lock (gate)
        {
            int start = 0;
            for (int at = 0; comparesPackets && SizeOfFirst(frames[at..]) is > 0 and var size; at += size)
            {
                if (ContentOf(frames.Slice(at, size)) is var content && IsIpv4(content) && content[ProtocolAt] != MarkerProtocol)
                {
                    Keep(frames[start..at]);
                    toCompare.Write(frames.Slice(at, size));
                    start = at + size;
                }
            }

            Keep(frames[start..]);
            Mark();
        }
    }

    private void Keep(ReadOnlySpan<byte> frames)
    {
        if (frames.Length > 0 && total - freed + frames.Length <= MaxHeldBytes)
        {
            byte[] copy = ArrayPool<byte>.Shared.Rent(frames.Length);
            frames.CopyTo(copy);
            batches.Enqueue(new(copy, 0, frames.Length));
            total += frames.Length;
        }
    }

    private void Mark()
    {
        if (marked < total && markers.Count < MaxMarkers)
        {
            Span<byte> marker = stackalloc byte[prefixBytes + MarkerBytes];
            Span<byte> content = marker[prefixBytes..];
            BinaryPrimitives.WriteInt32BigEndian(marker, MarkerBytes);
            BinaryPrimitives.WriteUInt16BigEndian(content[TypeAt..], Ipv4);
            (content[IpAt], content[ProtocolAt]) = (0x45, MarkerProtocol);
            BinaryPrimitives.WriteInt64BigEndian(content[CountAt..], marked = total);
            markers.Enqueue(marked);
            toCompare.Write(marker);
        }
    }

    /// <summary>Writes without the lock. QEMU reads nothing while it waits for <see cref="Hold"/>.</summary>
    private void Release(ReadOnlySpan<byte> frames)
    {
        for (; SizeOfFirst(frames) is > 0 and var size; frames = frames[size..])
        {
            ReadOnlySpan<byte> content = ContentOf(frames[..size]);
            if (content[ProtocolAt] != MarkerProtocol)
            {
                released.Write(frames[..size]);
                continue;
            }

            foreach (ArraySegment<byte> batch in TakeUpTo(BinaryPrimitives.ReadInt64BigEndian(content[CountAt..])))
            {
                released.Write(batch);
                ArrayPool<byte>.Shared.Return(batch.Array!);
            }
        }
    }

    private List<ArraySegment<byte>> TakeUpTo(long count)
    {
        List<ArraySegment<byte>> taken = [];
        lock (gate)
        {
            for (; freed < count; freed += taken[^1].Count)
            {
                taken.Add(batches.Dequeue());
            }

            while (markers.TryPeek(out long oldest) && oldest <= count)
            {
                markers.Dequeue();
            }

            Mark();
        }

        return taken;
    }
}
