using System.Collections.Concurrent;
using System.Security.Cryptography;
using Colo.Backup.Restic;
using Colo.Contracts;
using Colo.Hosting;
using Colo.Nbd.Server;

namespace Colo.Backup.Restores;

/// <summary>The backups that are open for a restore. Each is an NBD export with an <see cref="ExportTicket"/>. Thread-safe.</summary>
internal sealed class RestoreExports(TlsOptions tls, TimeProvider time, ILogger<RestoreExports> log) : INbdExportProvider
{
    /// <summary>Windows of 4 MiB that are read in advance, by one restore and by all.</summary>
    private const int MaxWindowsAhead = 6, TotalWindowsAhead = 24;

    private static readonly TimeSpan IdleLifetime = TimeSpan.FromMinutes(10);

    /// <summary>The cause of a failed read is reported for this long.</summary>
    private static readonly TimeSpan FailureLifetime = TimeSpan.FromSeconds(30);

    private readonly ConcurrentDictionary<string, Entry> byReference = new(StringComparer.Ordinal);
    private int connections;

    /// <returns>Null if the backup is not open, or belongs to another namespace. The location lacks its address.</returns>
    public OpenBackupReply? TryDescribe(string reference, string asker)
    {
        if (!byReference.TryGetValue(reference, out Entry? entry) || !entry.Backup.BelongsTo(asker))
        {
            return null;
        }

        entry.UsedAt = time.GetTimestamp();
        return new()
        {
            Location = new() { Id = entry.Backup.Snapshot.Id, Export = entry.Ticket.Reveal(), CanBind = true },
            Backup = entry.Backup,
            Failure = time.GetElapsedTime(entry.FailedAt) < FailureLifetime ? entry.Failure : null,
        };
    }

    public void Add(BackupReader reader)
    {
        Entry entry = new(reader.Backup.Stored) { UsedAt = time.GetTimestamp() };
        BackupDisk disk = new(
            reader,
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
            },
        };
        if (byReference.TryAdd(entry.Backup.Reference, entry))
        {
            log.Opened(entry.Backup.Reference);
        }
    }

    /// <summary>True if a backup of this repository is being read.</summary>
    public bool IsReading(string repository) => byReference.Any(
        open => open.Value.Export.Connections.Count > 0 && BackupReference.TryParse(open.Key)!.Repository == repository);

    /// <summary>Closes the exports without clients that have been unused for long, or whose backup has been forgotten.</summary>
    public async Task CloseIdleAsync(string? forgotten = null)
    {
        foreach ((string reference, Entry entry) in byReference)
        {
            if (entry.Export.Connections.Count == 0 && (reference == forgotten || time.GetElapsedTime(entry.UsedAt) > IdleLifetime)
                && byReference.TryRemove(reference, out _))
            {
                await entry.Export.CloseAsync();
                await entry.Export.Device.DisposeAsync();
            }
        }
    }

    public ValueTask<IReadOnlyList<NbdExport>> ListAsync(NbdPeer peer, CancellationToken cancellationToken) => new([]);

    public ValueTask<NbdExportAnswer> FindAsync(string name, NbdPeer peer, CancellationToken cancellationToken)
    {
        string? reader = null;
        Entry? found = byReference.Values.FirstOrDefault(entry => ExportTicket.Opens(name, entry.Ticket.Reveal(), out reader));
        if (peer.Certificate is { } certificate
            && CertificateNames.Refusal(certificate, tls.AgentNames, found is null ? null : reader, tls.NodeNamesRequired) is { } refusal)
        {
            log.Rejected(peer.Address, Printable.Of(refusal));
            return new(NbdExportAnswer.RefusedByPolicy(refusal));
        }

        return new(found is null ? NbdExportAnswer.Unknown("no such backup is open") : NbdExportAnswer.Serve(found.Export));
    }

    private sealed class Entry(StoredBackup backup)
    {
        public StoredBackup Backup => backup;

        public Secret Ticket { get; } = new("backup/" + RandomNumberGenerator.GetHexString(2 * ExportTicket.Bytes, lowercase: true));

        public NbdExport Export { get; set; } = null!;

        public long UsedAt { get; set; }

        public BackupFailure? Failure { get; set; }

        public long FailedAt { get; set; }
    }
}
