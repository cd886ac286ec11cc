using System.Collections.Concurrent;
using System.Net.Sockets;
using System.Security.Cryptography;
using Colo.Backup.Options;
using Colo.Backup.Restic;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Hosting;
using Colo.Nbd.Server;

namespace Colo.Backup.Restores;

/// <summary>The backups that are open for a restore. Each is an NBD export with an <see cref="ExportTicket"/>. Thread-safe.</summary>
internal sealed class RestoreExports(BackupOptions options, TimeProvider time, ILogger<RestoreExports> log) : INbdExportProvider
{
    /// <summary>Windows of 4 MiB that are read in advance, by one restore and by all.</summary>
    private const int MaxWindowsAhead = 6, TotalWindowsAhead = 24;

    /// <summary>Each holds the index of its repository, and a user may look into many backups in a row.</summary>
    private const int MaxIdleRandom = 4;

    /// <summary>For each repository. A standby opens a backup every minute. A reader may be about to connect to the former one.</summary>
    private const int MaxIdleWithBase = 1;

    private static readonly TimeSpan IdleLifetime = TimeSpan.FromMinutes(10);

    /// <summary>The cause of a failed read is reported for this long. The next read of a silent store fails within that time.</summary>
    private static readonly TimeSpan FailureLifetime = TimeSpan.FromMinutes(1);

    private readonly ConcurrentDictionary<Key, Entry> byReference = new();
    private int connections;

    /// <returns>Null if the backup is not open, or belongs to another namespace. The location lacks its address.</returns>
    public OpenBackupReply? TryDescribe(OpenBackupRequest request)
    {
        if (!byReference.TryGetValue(Key.Of(request), out Entry? entry)
            || !entry.Backup.BelongsTo(request.Namespace))
        {
            return null;
        }

        entry.UsedAt = time.GetTimestamp();
        return new()
        {
            Location = new() { Id = entry.Backup.Snapshot.Id, Export = entry.Ticket.Reveal(), CanBind = true },
            Backup = entry.Backup,
            Failure = time.GetElapsedTime(entry.FailedAt) < FailureLifetime ? entry.Failure : null,
            Skipped = entry.Reader.Skipped,
        };
    }

    /// <param name="differences">From the request's base, if it has one.</param>
    public async Task AddAsync(OpenBackupRequest request, BackupReader reader, DirtyBitmap? differences)
    {
        Entry[] excess =
        [
            .. Idle(open => open.Key.IsRandom).Skip(MaxIdleRandom),
            .. Idle(open => open.Key.BaseId is not null && open.Value.Repository == reader.Repository.Path).Skip(MaxIdleWithBase),
        ];
        await CloseAsync(excess.Contains);
        Entry entry = new(reader) { UsedAt = time.GetTimestamp() };
        BackupDisk disk = entry.Disk = new(
            reader,
            request.RandomAccess ? [] : (differences ?? reader.Data).SetRanges(),
            () => Math.Min(MaxWindowsAhead, TotalWindowsAhead / Math.Max(1, Volatile.Read(ref connections))),
            e => (entry.Failure, entry.FailedAt) = (log.Report($"reading {entry.Backup.Reference}", e), time.GetTimestamp()));
        entry.Export = new(entry.Backup.Snapshot.Id, disk)
        {
            IsReadOnly = true,
            Connected = _ => Interlocked.Increment(ref connections),
            Disconnected = _ =>
            {
                Interlocked.Decrement(ref connections);
                entry.UsedAt = time.GetTimestamp();
                disk.DropWindows();
                foreach (LostRange range in reader.Skipped?.Ranges ?? [])
                {
                    log.Skipped(entry.Backup.Reference, range.OffsetBytes, range.LengthBytes);
                }
            },
        };
        entry.Changes = differences is null ? null : new(entry.Backup.Snapshot.Id, new BitmapDevice(differences)) { IsReadOnly = true };
        if (byReference.TryAdd(Key.Of(request), entry))
        {
            log.Opened(entry.Backup.Reference);
        }
    }

    /// <summary>True if a backup of this repository is being read.</summary>
    public bool IsReading(string repository) => byReference.Values.Any(entry => !entry.IsIdle && entry.Repository == repository);

    /// <summary>Closes the exports without clients that have been unused for long, or whose backup has been forgotten.</summary>
    public Task CloseIdleAsync(string? forgotten = null) =>
        CloseAsync(entry => entry.Backup.Reference == forgotten || time.GetElapsedTime(entry.UsedAt) > IdleLifetime);

    /// <summary>Closes the exports without clients that have met damage which an upload or a repair may have healed.</summary>
    public Task CloseDamagedAsync(string repository) => CloseAsync(entry =>
        entry.Repository == repository && (entry.Failure is not null || entry.Reader.Skipped is not null));

    /// <summary>The most recently used first.</summary>
    private IEnumerable<Entry> Idle(Func<KeyValuePair<Key, Entry>, bool> isIncluded) =>
        byReference.Where(isIncluded).Select(open => open.Value).Where(entry => entry.IsIdle).OrderByDescending(entry => entry.UsedAt);

    private async Task CloseAsync(Predicate<Entry> isUnwanted)
    {
        foreach ((Key key, Entry entry) in byReference)
        {
            if (entry.IsIdle && isUnwanted(entry) && byReference.TryRemove(key, out _))
            {
                await Task.WhenAll(entry.Export.CloseAsync(), entry.Changes?.CloseAsync() ?? Task.CompletedTask);
                await entry.Disk.CloseAsync();
            }
        }
    }

    public ValueTask<IReadOnlyList<NbdExport>> ListAsync(NbdPeer peer, CancellationToken cancellationToken) => new([]);

    public ValueTask<NbdExportAnswer> FindAsync(string name, NbdPeer peer, CancellationToken cancellationToken)
    {
        string? reader = null;
        TlsOptions tls = options.Tls;
        string[] parts = name.Split(SnapshotLocation.ChangesInfix, 2);

        // A unix socket is protected by its mode.
        (Key? key, Entry? found) = name.Length == 0 && options.EndPointOf(options.NbdListen) is UnixDomainSocketEndPoint
            ? byReference.ToArray() is [var only] ? only : default
            : byReference.FirstOrDefault(open => ExportTicket.Opens(parts[0], open.Value.Ticket.Reveal(), out reader));
        if (peer.Certificate is { } certificate
            && CertificateNames.Refusal(certificate, tls.AgentNames, found is null ? null : reader, tls.NodeNamesRequired) is { } refusal)
        {
            log.Rejected(peer.Address, Printable.Of(refusal));
            return new(NbdExportAnswer.RefusedByPolicy(refusal));
        }

        return new(found is null ? NbdExportAnswer.Unknown("no such backup is open")
            : parts is not [_, string baseId] ? NbdExportAnswer.Serve(found.Export)
            : baseId == key.BaseId ? NbdExportAnswer.Serve(found.Changes!)
            : NbdExportAnswer.Unknown("the backup was not opened with this base"));
    }

    private sealed record Key(string Reference, bool SkipsDamaged, bool IsRandom, string? BaseId, string? BaseReference)
    {
        public static Key Of(OpenBackupRequest request) =>
            new(request.Reference, request.SkipDamaged, request.RandomAccess, request.Base?.SnapshotId, request.Base?.Reference);
    }

    private sealed class Entry(BackupReader reader)
    {
        public BackupReader Reader => reader;

        public StoredBackup Backup => reader.Described;

        public Secret Ticket { get; } = new("backup/" + RandomNumberGenerator.GetHexString(2 * ExportTicket.Bytes, lowercase: true));

        public string Repository => reader.Repository.Path;

        public BackupDisk Disk { get; set; } = null!;

        public NbdExport Export { get; set; } = null!;

        public NbdExport? Changes { get; set; }

        public bool IsIdle => Export.Connections.Count == 0 && Changes is not { Connections.Count: > 0 };

        public long UsedAt { get; set; }

        public BackupFailure? Failure { get; set; }

        public long FailedAt { get; set; }
    }
}
