using System.Buffers.Binary;
using Colo.Blocks;

namespace Colo.Testing;

/// <summary>
/// Knows what each slot of a disk may hold: its newest acknowledged write, or a later write that is still pending.
/// An acknowledgement rules out all older writes of the slot. If a frozen node applies one of them later, the slot is wrong.
/// </summary>
/// <param name="slots">Number of slots, counted from the start of the disk.</param>
/// <param name="runId">Makes the content differ from that of other journals.</param>
/// <param name="slotBytes">Size of a slot. A slot must never be torn.</param>
public sealed class WriteJournal(int slots, ulong runId = 1, int slotBytes = WriteJournal.DefaultSlotBytes)
{
    public const int DefaultSlotBytes = 4096;

    private readonly Lock gate = new();
    private readonly long[] acknowledged = new long[slots];
    private readonly List<long>?[] pending = new List<long>?[slots];
    private long lastNumber;
    private string? firstWrongRead;

    public int Slots => slots;

    public int SlotBytes => slotBytes;

    public long LengthBytes => (long)slots * slotBytes;

    /// <summary>Fills <paramref name="payload"/> and records the write as pending. Call it before you send the write.</summary>
    /// <returns>The number of the write, which is greater than all earlier ones.</returns>
    public long Begin(int firstSlot, Span<byte> payload)
    {
        lock (gate)
        {
            long number = ++lastNumber;
            for (int i = 0; i < payload.Length / slotBytes; i++)
            {
                (pending[firstSlot + i] ??= []).Add(number);
                FillSlot(payload.Slice(i * slotBytes, slotBytes), firstSlot + i, number, runId);
            }

            return number;
        }
    }

    public void Acknowledge(int firstSlot, int count, long number)
    {
        lock (gate)
        {
            for (int slot = firstSlot; slot < firstSlot + count; slot++)
            {
                acknowledged[slot] = Math.Max(acknowledged[slot], number);
                pending[slot]?.RemoveAll(n => n <= number);
            }
        }
    }

    /// <summary>Checks a read that followed the acknowledgement of a write. <see cref="Verify"/> reports the first mismatch.</summary>
    public void CheckRead(int firstSlot, ReadOnlySpan<byte> bytes, long number, bool allowNewer)
    {
        for (int i = 0; i < bytes.Length / slotBytes; i++)
        {
            (long found, bool intact) = Parse(bytes.Slice(i * slotBytes, slotBytes), firstSlot + i);
            if (!intact || found < number || (found > number && !allowNewer))
            {
                string message = $"{Describe(firstSlot + i, found, intact)} was read after write {number} was acknowledged";
                Interlocked.CompareExchange(ref firstWrongRead, message, null);
            }
        }
    }

    /// <summary>Reads and checks all slots. No writer may be running.</summary>
    public async Task<JournalFindings> VerifyAsync(IBlockDevice disk)
    {
        byte[] bytes = new byte[LengthBytes];
        BlockStatus status = await disk.ReadAsync(0, bytes);
        return status == BlockStatus.Ok ? Verify(bytes) : new(0, [$"the disk cannot be read: {status}"]);
    }

    /// <summary>Checks all slots. No writer may be running.</summary>
    /// <param name="disk">The content of all slots.</param>
    /// <param name="pin">Require the same content from now on: a pending write may neither appear nor vanish after this read.</param>
    public JournalFindings Verify(ReadOnlySpan<byte> disk, bool pin = false)
    {
        ArgumentOutOfRangeException.ThrowIfNotEqual(disk.Length, LengthBytes);
        lock (gate)
        {
            List<string> errors = firstWrongRead is null ? [] : [firstWrongRead];
            int written = acknowledged.Count(number => number != 0);
            for (int slot = 0; slot < slots; slot++)
            {
                (long found, bool intact) = Parse(disk.Slice(slot * slotBytes, slotBytes), slot);
                if (!intact || (found != acknowledged[slot] && pending[slot]?.Contains(found) != true))
                {
                    string others = string.Join(' ', pending[slot] ?? []);
                    errors.Add($"{Describe(slot, found, intact)}; acknowledged {acknowledged[slot]}, pending [{others}]");
                }
                else if (pin)
                {
                    acknowledged[slot] = found;
                    pending[slot]?.Clear();
                }
            }

            return new(written, errors);
        }
    }

    /// <summary>
    /// Derives a slot's bytes from its position and the write's number, so that torn, stale and misplaced slots can be detected.
    /// The first eight bytes are the number. Number 0 is all zeroes.
    /// </summary>
    public static void FillSlot(Span<byte> bytes, long slot, long number, ulong runId = 1)
    {
        if (number == 0)
        {
            bytes.Clear();
            return;
        }

        BinaryPrimitives.WriteInt64LittleEndian(bytes, number);
        ulong mixed = runId ^ ((ulong)number * 0x9E3779B97F4A7C15) ^ ((ulong)slot << 40);
        for (int at = sizeof(long); at < bytes.Length; at += sizeof(ulong))
        {
            mixed = (mixed ^ (mixed >> 29)) * 0xBF58476D1CE4E5B9;
            BinaryPrimitives.WriteUInt64LittleEndian(bytes[at..], mixed ^ (ulong)at);
        }
    }

    private (long Number, bool Intact) Parse(ReadOnlySpan<byte> bytes, int slot)
    {
        long number = BinaryPrimitives.ReadInt64LittleEndian(bytes);
        Span<byte> expected = stackalloc byte[slotBytes];
        FillSlot(expected, slot, number, runId);
        return (number, bytes.SequenceEqual(expected));
    }

    private static string Describe(int slot, long number, bool intact) =>
        $"slot {slot}: {(intact ? "intact" : "torn or misplaced")}, number {number}";
}

/// <param name="WrittenSlots">Number of slots that have an acknowledged write.</param>
/// <param name="Errors">One line for each wrong slot.</param>
public sealed record JournalFindings(int WrittenSlots, IReadOnlyList<string> Errors)
{
    /// <summary>Returns <see cref="WrittenSlots"/>, or throws if a slot is wrong.</summary>
    public int EnsureSuccess() => Errors.Count == 0
        ? WrittenSlots
        : throw new InvalidDataException($"{Errors.Count} slots are wrong:\n{string.Join('\n', Errors.Take(40))}");
}
