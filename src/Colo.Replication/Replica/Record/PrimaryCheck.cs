using Colo.Contracts;

namespace Colo.Replication;

/// <summary>
/// Checks that a connecting agent belongs to the primary's node. A certificate that names no node always passes. The primary never changes
/// within a term, so the record is read once.
/// </summary>
internal sealed class PrimaryCheck(ReplicaParts parts, CancellationToken closing)
{
    /// <summary>A primary waits in its handshake for this answer, up to three times.</summary>
    private static readonly TimeSpan AnswerTimeout = TimeSpan.FromSeconds(1);

    /// <summary>A read outlives the handshake that began it. So a slow API server only delays the recorded primary.</summary>
    private static readonly TimeSpan ReadTimeout = TimeSpan.FromSeconds(10);

    private readonly long term = parts.Spec.Term;
    private readonly Lock gate = new();
    private Task<string?>? reading;
    private volatile string? primary;

    /// <summary>Returns why the peer is rejected, or null. Rejects it while the record cannot be read.</summary>
    public async ValueTask<string?> RefusalAsync(IPeerAgent peer, CancellationToken token)
    {
        if (!peer.NamesNode)
        {
            return null;
        }

        try
        {
            string? refusal = primary is null ? await SharedReadAsync().WaitAsync(AnswerTimeout, parts.Environment.Time, token) : null;
            return primary is { } node ? peer.RefusalFor(node) : refusal;
        }
        catch (TimeoutException e)
        {
            return Unreadable(e);
        }
    }

    private static string Unreadable(Exception e) => $"the record that names the primary cannot be read now. Try again ({e.Message})";

    private Task<string?> SharedReadAsync()
    {
        lock (gate)
        {
            return reading = reading is { IsCompleted: false } ? reading : ReadPrimaryAsync();
        }
    }

    /// <returns>Why every peer must be rejected, or null.</returns>
    private async Task<string?> ReadPrimaryAsync()
    {
        ReplicaSpec spec = parts.Spec;
        VolumeRecord? record;
        try
        {
            record = await parts.ReadRecordAsync(ReadTimeout, closing);
        }
        catch (Exception e) when (e is IOException or InvalidDataException or OperationCanceledException)
        {
            return Unreadable(e);
        }

        if (record is null && spec.PlainExportName.Length > 0)
        {
            return null; // A QEMU primary has no record and no node.
        }

        if (record?.Term != term)
        {
            return $"the primary of term {term} is unknown: the record has term {record?.Term ?? 0}";
        }

        primary = record.Primary;
        return null;
    }
}
