using System.Buffers.Binary;
using Colo.Linux;
using k8s;
using k8s.Models;

namespace Colo.Agent.Cluster;

/// <summary>
/// Remembers the last renewal of this node's Lease. If the Lease is older than that, etcd was restored, and any record may be outdated.
/// The agent reports that in its Lease. The operator replaces the report by the volumes that are still in doubt.
/// </summary>
/// <param name="directory">Empty: only this process remembers the renewal.</param>
internal sealed class RestoreWitness(string directory, TimeProvider time, ILogger log)
{
    /// <summary>Annotation on an agent's Lease. The UIDs of the volumes that are in doubt after a restore of etcd, or <c>*</c>.</summary>
    private const string Annotation = "colo.dev/unconfirmed-volumes";

    private const string All = "*";
    private const string FileName = "lease.seen";

    /// <summary>A node that stops within this time after a backup may not notice the restore. The other nodes still do.</summary>
    private static readonly TimeSpan StoreInterval = TimeSpan.FromSeconds(10);

    /// <summary>A root disk that hangs must not keep the agent from its Lease.</summary>
    private static readonly TimeSpan LoadTimeout = TimeSpan.FromSeconds(2);

    private readonly AtomicFile? file = directory.Length > 0 ? new(Path.Combine(directory, FileName), "lease") : null;
    private long renewedTicks;
    private long storedTicks;
    private Task storing = Task.CompletedTask;
    private bool hasLoggedFailure;

    /// <summary>The time of the last renewal, in ticks. Take it before you read the Lease that you compare with it.</summary>
    public long LastRenewal => Interlocked.Read(ref renewedTicks);

    /// <summary>True if the other copy of the volume may be newer than its record.</summary>
    public static bool Doubts(V1Lease lease, long lastRenewal, string uid) =>
        IsRestored(lease, lastRenewal)
        || (lease.GetAnnotation(Annotation) is { } listed && (listed == All || listed.Split(',').Contains(uid, StringComparer.Ordinal)));

    public async Task LoadAsync(CancellationToken token)
    {
        if (file is not null)
        {
            Task<long> read = FileThread.RunAsync(() => Try(
                () => file.Read() is { Bytes.Length: sizeof(long) } found ? BinaryPrimitives.ReadInt64LittleEndian(found.Bytes.Span) : 0));
            storing = read;
            await storing.WaitAsync(LoadTimeout, time, token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            Interlocked.Exchange(ref renewedTicks, read.IsCompletedSuccessfully ? await read : 0);
        }
    }

    /// <summary>Adds the report to a Lease that is about to be renewed, if it was restored.</summary>
    public void Examine(V1Lease found)
    {
        if (IsRestored(found, LastRenewal))
        {
            found.SetAnnotation(Annotation, All);
            log.LeaseRestored();
        }
    }

    /// <summary>Does not wait for the disk.</summary>
    public void Renewed(V1Lease written)
    {
        long ticks = RenewalOf(written) ?? 0;
        Interlocked.Exchange(ref renewedTicks, ticks);

        // The clock may have been set back. A stored time above the Lease's would look like a restore.
        if (file is not null && storing.IsCompleted && (ticks < storedTicks || ticks - storedTicks >= StoreInterval.Ticks))
        {
            byte[] content = new byte[sizeof(long)];
            BinaryPrimitives.WriteInt64LittleEndian(content, ticks);
            (storedTicks, storing) = (ticks, FileThread.RunAsync(() => Try(() => file.Write(content))));
        }
    }

    private static bool IsRestored(V1Lease lease, long lastRenewal) => RenewalOf(lease) < lastRenewal;

    private static long? RenewalOf(V1Lease lease) => lease.Spec?.RenewTime?.ToUniversalTime().Ticks;

    private long Try(Func<long> access)
    {
        try
        {
            return access();
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            if (!hasLoggedFailure)
            {
                hasLoggedFailure = true;
                log.RenewalNotStored(Path.Combine(directory, FileName), e.Message);
            }

            return 0;
        }
    }
}
