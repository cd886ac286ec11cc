using System.Buffers.Binary;
using Colo.Blocks;
using Colo.Linux;

namespace Colo.Agent.Volumes;

internal readonly record struct LineageProgress(long Writes, long Activity);

/// <summary>
/// The file lineage.seen, which detects a restored old copy of lineage.state or lineage.map. It stores their write counts in the
/// background, after the writes are durable. So it is never ahead of them, and lags by at most one update.
/// </summary>
/// <remarks>
/// Two slots of one sector are written alternately. Each holds, little-endian: magic "COLOSEEN", version, number, writes, activity,
/// CRC-32C. After a failed write the guard detects less, but never rejects a valid file.
/// </remarks>
internal sealed class LineageRollbackGuard : IAsyncDisposable
{
    private const ulong Magic = 0x4e4545534f4c4f43;
    private const int CurrentVersion = 1;
    private const int SlotBytes = 512;
    private const int ChecksumAt = 40;
    private const int UsedBytes = ChecksumAt + sizeof(uint);

    private readonly Lock gate = new();
    private readonly RawFile file;
    private long number;
    private LineageProgress? pending;
    private bool isWriting;
    private Task writing = Task.CompletedTask;

    private LineageRollbackGuard(RawFile file) => this.file = file;

    /// <summary>The counts found at the open. Zero in a new file.</summary>
    public LineageProgress Seen { get; private set; }

    /// <summary>Creates the file if it is missing.</summary>
    /// <exception cref="StateFileException">The file is torn or of a newer version.</exception>
    public static async Task<LineageRollbackGuard> OpenAsync(string path)
    {
        if (Paths.Exists(path) && new FileInfo(path).Length == 0)
        {
            // A crash interrupted its creation.
            File.Delete(path);
        }

        RawFileOptions options = new() { MaxWorkers = 1 };
        LineageRollbackGuard guard =
            new(Paths.Exists(path) ? RawFile.Open(path, options) : RawFile.Create(path, 2 * SlotBytes, options: options));
        try
        {
            await guard.ReadAsync(path);
            return guard;
        }
        catch
        {
            await guard.DisposeAsync();
            throw;
        }
    }

    /// <summary>Returns at once. If several updates wait, only the newest is written.</summary>
    public void Update(LineageProgress progress)
    {
        lock (gate)
        {
            pending = progress;
            if (!isWriting)
            {
                isWriting = true;
                writing = Task.Run(WriteAsync);
            }
        }
    }

    public async Task FlushAsync()
    {
        Task present;
        lock (gate)
        {
            present = writing;
        }

        await present;
    }

    public async ValueTask DisposeAsync()
    {
        await FlushAsync();
        await file.DisposeAsync();
    }

    private async Task ReadAsync(string path)
    {
        byte[] slots = new byte[2 * SlotBytes];
        if (file.LengthBytes != slots.Length)
        {
            throw new StateFileException(StateFileError.Torn, path, $"has {file.LengthBytes} bytes, not {slots.Length}");
        }

        BlockStatus status = await file.ReadAsync(0, slots);
        if (status != BlockStatus.Ok)
        {
            throw new StateFileException(StateFileError.Io, path, $"cannot be read: {status}");
        }

        // A blank slot means a new file, whose first write may have been torn.
        bool isValid = slots.AsSpan(0, SlotBytes).IsAllZero() || slots.AsSpan(SlotBytes).IsAllZero();
        for (int slot = 0; slot < 2; slot++)
        {
            ReadOnlySpan<byte> bytes = slots.AsSpan(slot * SlotBytes, UsedBytes);
            if (BinaryPrimitives.ReadUInt64LittleEndian(bytes) != Magic
                || Crc32C.Of(bytes[..ChecksumAt]) != BinaryPrimitives.ReadUInt32LittleEndian(bytes[ChecksumAt..]))
            {
                continue;
            }

            long version = BinaryPrimitives.ReadInt64LittleEndian(bytes[8..]);
            if (version != CurrentVersion)
            {
                throw new StateFileException(
                    StateFileError.UnknownVersion, path, $"has version {version}. Only {CurrentVersion} is supported");
            }

            isValid = true;
            if (BinaryPrimitives.ReadInt64LittleEndian(bytes[16..]) is var found && found > number)
            {
                number = found;
                Seen = new(BinaryPrimitives.ReadInt64LittleEndian(bytes[24..]), BinaryPrimitives.ReadInt64LittleEndian(bytes[32..]));
            }
        }

        if (!isValid)
        {
            throw new StateFileException(StateFileError.Torn, path, "both slots are damaged");
        }
    }

    private async Task WriteAsync()
    {
        while (true)
        {
            LineageProgress progress;
            lock (gate)
            {
                if (pending is not { } next)
                {
                    // Reset under the lock, so that an update that arrives before this task ends starts a new task.
                    isWriting = false;
                    return;
                }

                (progress, pending) = (next, null);
            }

            number++;
            byte[] slot = new byte[UsedBytes];
            BinaryPrimitives.WriteUInt64LittleEndian(slot, Magic);
            BinaryPrimitives.WriteInt64LittleEndian(slot.AsSpan(8), CurrentVersion);
            BinaryPrimitives.WriteInt64LittleEndian(slot.AsSpan(16), number);
            BinaryPrimitives.WriteInt64LittleEndian(slot.AsSpan(24), progress.Writes);
            BinaryPrimitives.WriteInt64LittleEndian(slot.AsSpan(32), progress.Activity);
            BinaryPrimitives.WriteUInt32LittleEndian(slot.AsSpan(ChecksumAt), Crc32C.Of(slot.AsSpan(0, ChecksumAt)));
            await file.WriteAsync(number % 2 * SlotBytes, slot, RequestFlags.ForceUnitAccess);
        }
    }
}
