using System.Collections.Concurrent;
using System.Globalization;
using System.Text;
using Colo.Linux;
using Colo.Qcow2;
using Colo.Replication;

namespace Colo.Agent.Volumes;

/// <summary>
/// Stores the checkpoint buffers as qcow2 files. The chain is disk, hidden-N.qcow2, active-N.qcow2, so qemu-img can read the last
/// checkpoint. The file "epoch" names the current pair. The buffers survive a restart of the agent, but not a reboot. After a reboot only
/// the record of a completed failover stays valid.
/// </summary>
public sealed class EpochStore : IBufferStore
{
    private const string RecordName = "epoch";
    private const string RecordKind = "epoch";
    private const string UnfinishedSuffix = ".new";

    /// <summary>The record has preallocated slots, so that a checkpoint can be dropped on a full medium.</summary>
    private const int SlotBytes = 512;

    private readonly string directory;
    private readonly string diskPath;
    private readonly long lengthBytes;
    private readonly string boot;
    private readonly string disk;
    private readonly AtomicFile file;

    private readonly ConcurrentDictionary<string, string> identities = new(StringComparer.Ordinal);
    private long recorded;
    private EpochPhase? written;

    /// <param name="directory">Holds only this replica's buffers. Created on demand.</param>
    /// <param name="diskPath">The backing file of the hidden disk.</param>
    /// <param name="boot">
    /// A record is valid if its boot field starts with this: an <see cref="IReplicaFiles.CacheLife"/> or a boot ID. The default is the
    /// current boot.
    /// </param>
    /// <param name="disk">
    /// The identity of the disk file, or empty for any disk. Buffers in memory may belong to another disk, if the pool was mounted over a
    /// replica that was created while it was missing.
    /// </param>
    public EpochStore(string directory, string diskPath, long lengthBytes, string? boot = null, string disk = "")
    {
        (this.directory, this.diskPath, this.lengthBytes) = (directory, diskPath, lengthBytes);
        this.boot = boot ?? BootId.Current;
        this.disk = disk.Replace(' ', '-');
        file = new(Path.Combine(directory, RecordName), RecordKind, SlotBytes);
    }

    /// <summary>Called with true if the buffers may still grow. That includes idle ones, which cannot change their medium.</summary>
    public Action<bool>? InUse { get; init; }

    public bool IsInPool => NoteDirectory is not null;

    /// <summary>For buffers in a pool: a directory in memory, for the <see cref="FlushNote"/> of each file.</summary>
    public string? NoteDirectory { get; init; }

    public static bool IsIn(string directory) => Paths.Exists(Path.Combine(directory, RecordName));

    /// <summary>Enlarges the buffers of a closed replica. One that cannot grow is deleted, so its checkpoint counts as lost.</summary>
    public void Grow()
    {
        // Buffers that no open would use may be unreadable, and must not prevent the growth.
        EpochRecord? record = TryReadOfAnyOwner();
        if (record is not null)
        {
            RemoveAllBut(record.HasBuffers ? record.Epoch : 0);
        }

        foreach (string path in Paths.Exists(directory) ? Directory.GetFiles(directory, "*.qcow2") : [])
        {
            try
            {
                if (IsInPool && record is { Phase: EpochPhase.Committing })
                {
                    // The cached header may be from a growth whose flush failed.
                    EvictFailedWrites(path);
                }

                bool isLost = !TryFlushClosed(path) && record is { Phase: not EpochPhase.Committing };
                if (isLost || !Qcow2Image.TryGrow(ImageFile.Open(path, note: NoteOf(path)), lengthBytes))
                {
                    Delete(path);
                }
            }
            catch (Qcow2Exception e) when (e.Fault == Qcow2Fault.Io)
            {
                throw new StateFileException(StateFileError.Io, path, e.Message, e);
            }
            catch (Qcow2Exception)
            {
                // A damaged buffer is reported when it is opened.
            }
        }
    }

    public ValueTask<EpochRecord> ReadAsync() => new(Read());

    public Task<bool> TryFlushAsync(EpochOverlays pair) =>
        IsInPool ? FileThread.RunAsync(pair.TryFlushAsync).Unwrap() : pair.TryFlushAsync();

    public async ValueTask<bool> DiskFitsWithoutBuffersAsync() => await FileThread.RunAsync(() =>
    {
        try
        {
            long bufferBytes = Directory.GetFiles(directory, "*.qcow2").Sum(Paths.AllocatedBytes);
            return lengthBytes - Paths.AllocatedBytes(diskPath) <= bufferBytes + new DriveInfo(directory).AvailableFreeSpace;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return false;
        }
    });

    public async ValueTask<bool> IsInPlaceAsync(long epoch) => await FileThread.RunAsync(() =>
    {
        try
        {
            RequireOurs(HiddenPath(epoch));
            RequireOurs(ActivePath(epoch));
            return true;
        }
        catch (IOException e)
        {
            // Any other error proves nothing.
            return e is not FileNotFoundException;
        }
    });

    public async ValueTask<EpochOverlays?> OpenAsync(long epoch)
    {
        RemoveAllBut(epoch);
        if (!Paths.Exists(HiddenPath(epoch)) || !Paths.Exists(ActivePath(epoch)))
        {
            return null;
        }

        if (IsInPool && Read().Phase == EpochPhase.Committing)
        {
            // A commit flushes the buffers before it begins, and with each write. So a failed flush has lost no acknowledged write.
            await FileThread.RunAsync(() => EvictFailedWrites(ActivePath(epoch)));
        }
        else if (IsInPool && !await FileThread.RunAsync(() => TryFlushClosed(HiddenPath(epoch)) && TryFlushClosed(ActivePath(epoch))))
        {
            Remove(epoch);
            return null;
        }

        identities[HiddenPath(epoch)] = FileIdentity.Of(HiddenPath(epoch)).Name;
        identities[ActivePath(epoch)] = FileIdentity.Of(ActivePath(epoch)).Name;
        Qcow2Image hidden = Open(HiddenPath(epoch));
        try
        {
            return new(epoch, hidden, Open(ActivePath(epoch)));
        }
        catch
        {
            await hidden.DisposeAsync();
            throw;
        }
    }

    public async ValueTask<EpochOverlays> PrepareAsync(long epoch) => await await FileThread.RunAsync(() => MakePairAsync(epoch));

    private async Task<EpochOverlays> MakePairAsync(long epoch)
    {
        Directories.Create(directory);
        Qcow2Image? hidden = null;
        try
        {
            hidden = Create(HiddenPath(epoch), new(diskPath, "raw"));
            return new(epoch, hidden, Create(ActivePath(epoch), new(Path.GetFileName(HiddenPath(epoch)), "qcow2")));
        }
        catch
        {
            await (hidden?.DisposeAsync() ?? ValueTask.CompletedTask);
            Remove(epoch);
            throw;
        }
    }

    /// <summary>Syncs the directory only if the phase changes: a power cut invalidates checkpoints anyway, but Done survives it.</summary>
    public async ValueTask CommitAsync(EpochRecord record) => await FileThread.RunAsync(() => Commit(record));

    private void Commit(EpochRecord record)
    {
        if (record.HasBuffers && record.Epoch != recorded)
        {
            RequireOurs(HiddenPath(record.Epoch));
            RequireOurs(ActivePath(record.Epoch));
        }

        Directories.Create(directory);
        string text = string.Create(
            CultureInfo.InvariantCulture, $"{record.Epoch} {record.Phase} {boot}{(disk.Length > 0 ? "+" + disk : "")}\n");
        file.Write(Encoding.ASCII.GetBytes(text), syncName: record.Phase != written);
        if (record.Phase != written && record.Phase is EpochPhase.Viewless or EpochPhase.Filling)
        {
            // Both slots. Otherwise damage to the newer one would bring a dropped checkpoint back.
            file.Write(Encoding.ASCII.GetBytes(text));
        }

        (recorded, written) = (record.Epoch, record.Phase);
        InUse?.Invoke(record.Phase != EpochPhase.Done);
    }

    public async ValueTask DiscardAsync(EpochOverlays pair)
    {
        await pair.Active.DisposeAsync();
        await pair.Hidden.DisposeAsync();
        Remove(pair.Epoch);
    }

    public void Clear()
    {
        file.Delete();
        written = null;
        RemoveAllBut(epoch: 0);
        InUse?.Invoke(false);
    }

    /// <exception cref="StateFileException">The record is torn, unreadable or of a newer version.</exception>
    public EpochRecord Read()
    {
        if (file.Read() is not { } content)
        {
            return EpochRecord.None;
        }

        (EpochRecord record, string of) = Parse(content.Bytes.Span)
            ?? throw new StateFileException(StateFileError.Torn, file.Path, "holds no 'EPOCH PHASE BOOT'");

        string[] owner = of.Split('+', 2);
        bool isOfDisk = owner.Length < 2 || disk.Length == 0 || owner[1] == disk;
        return isOfDisk && (owner[0].StartsWith(boot, StringComparison.Ordinal) || record.Phase == EpochPhase.Done)
            ? record
            : EpochRecord.None;
    }

    /// <summary>Also returns a record of another boot or disk. Null if it is unreadable.</summary>
    private EpochRecord? TryReadOfAnyOwner()
    {
        try
        {
            return file.Read() is { } content ? Parse(content.Bytes.Span)?.Record : EpochRecord.None;
        }
        catch (StateFileException)
        {
            // The open reports it.
            return null;
        }
    }

    private static (EpochRecord Record, string Boot)? Parse(ReadOnlySpan<byte> text) =>
        Encoding.ASCII.GetString(text).Split((char[]?)null, StringSplitOptions.RemoveEmptyEntries) is [var number, var name, var of]
        && long.TryParse(number, NumberStyles.None, CultureInfo.InvariantCulture, out long epoch)
        && Enum.TryParse(name, out EpochPhase phase) && phase.ToString() == name
            ? (new(epoch, phase), of)
            : null;

    /// <summary>Renames the image when it is complete, so that qemu-img can read every *.qcow2 after any crash.</summary>
    private Qcow2Image Create(string path, Qcow2Backing backing)
    {
        string unfinished = path + UnfinishedSuffix;
        Qcow2Image image = Translate(() => Qcow2Image.Create(ImageFile.Create(unfinished, NoteOf(path)), lengthBytes, backing));
        identities[path] = FileIdentity.Of(unfinished).Name;
        File.Move(unfinished, path, overwrite: true);
        NoteOf(path)?.Delete();
        return image;
    }

    /// <summary>Checks that a restart would open the same file that is about to be used. Takes microseconds per checkpoint.</summary>
    private void RequireOurs(string path)
    {
        if (!identities.TryGetValue(path, out string? made))
        {
            return;
        }

        string cause = !Paths.Exists(path) ? "is gone" : FileIdentity.Of(path).Name != made ? "is another file than the one in use" : "";
        if (cause.Length > 0)
        {
            throw new FileNotFoundException(
                $"{path} {cause}. Only this agent may change the directory of its buffers. Is there a second one?", path);
        }
    }

    private Qcow2Image Open(string path) => Translate(() => Qcow2Image.Open(ImageFile.Open(path, note: NoteOf(path))));

    private FlushNote? NoteOf(string path) =>
        NoteDirectory is null ? null : new(Path.Combine(NoteDirectory, Path.GetFileNameWithoutExtension(path) + ".flush"));

    /// <summary>Flushes a closed buffer. False if this or an earlier flush has failed, also in a former process.</summary>
    private bool TryFlushClosed(string path)
    {
        FlushNote? note = NoteOf(path);
        note?.CheckInterruptedFlush(path);
        bool isFlushed = note?.FlushFormerWrites(path, evicts: false) ?? true;
        return isFlushed || Paths.Exists(note!.Path)
            ? isFlushed
            : throw new StateFileException(StateFileError.Io, path, "cannot be opened for a flush");
    }

    /// <summary>A page whose writeback has failed looks clean. A later write to it may never reach the disk.</summary>
    private void EvictFailedWrites(string path)
    {
        FlushNote note = NoteOf(path)!;
        note.Delete();
        if (!note.FlushFormerWrites(path, evicts: true))
        {
            throw new StateFileException(StateFileError.Io, path, "cannot be flushed");
        }
    }

    private void Delete(string path)
    {
        File.Delete(path);
        NoteOf(path)?.Delete();
    }

    /// <summary>Turns a <see cref="Qcow2Exception"/> into the exception that <see cref="IEpochStore"/> promises.</summary>
    private static Qcow2Image Translate(Func<Qcow2Image> call)
    {
        try
        {
            return call();
        }
        catch (Qcow2Exception e)
        {
            StateFileError error = e.Fault == Qcow2Fault.Io ? StateFileError.Io : StateFileError.Torn;
            string cause = e.Message.StartsWith(e.Path + ": ", StringComparison.Ordinal) ? e.Message[(e.Path.Length + 2)..] : e.Message;
            throw new StateFileException(error, e.Path, error == StateFileError.Io ? cause : $"is not a valid buffer: {cause}", e);
        }
    }

    private void Remove(long epoch)
    {
        foreach (string path in new[] { ActivePath(epoch), HiddenPath(epoch) })
        {
            Delete(path);
            File.Delete(path + UnfinishedSuffix);
            identities.TryRemove(path, out _);
        }
    }

    private void RemoveAllBut(long epoch)
    {
        foreach (string path in Paths.Exists(directory) ? Directory.EnumerateFiles(directory, "*.qcow2*").ToArray() : [])
        {
            if (path != HiddenPath(epoch) && path != ActivePath(epoch))
            {
                Delete(path);
            }
        }
    }

    private string HiddenPath(long epoch) => Path.Combine(directory, string.Create(CultureInfo.InvariantCulture, $"hidden-{epoch}.qcow2"));

    private string ActivePath(long epoch) => Path.Combine(directory, string.Create(CultureInfo.InvariantCulture, $"active-{epoch}.qcow2"));
}
