using Colo.Nbd.Client;
using Colo.Stacked.Cluster;
using Colo.Testing;

namespace Colo.Stacked.Runs;

/// <summary>
/// A volume with a writer on each node that has a copy. A writer succeeds only while its own node acts as the primary. So a second
/// primary, such as a former one that has rebooted, would show itself by acknowledging writes.
/// </summary>
internal sealed class BusyVolume
{
    /// <summary>The writer on the secondary's node is refused all the time. This limits its load, and adds to the pause.</summary>
    private static readonly TimeSpan ConnectDelay = TimeSpan.FromMilliseconds(250);

    private const int WritesAsProof = 5;

    private readonly StackedCluster cluster;
    private readonly AcknowledgingNodes acknowledging = new();
    private readonly List<GuestWriter> writers;
    private readonly long firstTerm;

    private BusyVolume(StackedCluster cluster, Volume volume, VolumeStatus status)
    {
        (this.cluster, Volume, firstTerm) = (cluster, volume, status.Term);
        writers = [StartWriter(status.Primary!), StartWriter(status.Secondary!)];
    }

    public Volume Volume { get; }

    public long Writes => acknowledging.Writes;

    public TimeSpan LongestPause => acknowledging.LongestSilence;

    /// <summary>Starts the pods, and one volume for each pair of a primary and a secondary.</summary>
    public static async Task<IReadOnlyList<BusyVolume>> StartAllAsync(StackedCluster cluster)
    {
        await cluster.WaitForEndpointsAsync();
        await cluster.StartPodsAsync(cluster.Nodes[0], cluster.Nodes[1]);
        return await Task.WhenAll(
            from primary in cluster.Nodes
            from secondary in cluster.Nodes
            where primary != secondary
            select StartAsync(primary, secondary));

        async Task<BusyVolume> StartAsync(Node primary, Node secondary)
        {
            Volume volume = await Volume.CreateAsync(cluster, $"disk-{primary.Number}{secondary.Number}", primary, secondary);
            VolumeStatus status = await volume.ReadAsync();
            if (status.Primary != primary || status.Secondary != secondary)
            {
                throw new InvalidOperationException($"{volume.Name} was placed on other nodes: {status}");
            }

            BusyVolume busy = new(cluster, volume, status);
            await busy.WaitForWritesAsync();
            return busy;
        }
    }

    public void ResetPause() => acknowledging.ResetSilence();

    public Task WaitForWritesAsync()
    {
        long goal = Writes + WritesAsProof;
        return Eventually.TrueAsync(() => Writes >= goal, $"{Volume.Name} acknowledges writes");
    }

    /// <summary>Fails the run if an acknowledged write is lost, or if two nodes have acted as the primary in one term.</summary>
    public async Task VerifyAsync()
    {
        await Task.WhenAll(writers.Select(writer => writer.PauseAsync()));
        await Volume.VerifyAsync();
        long terms = (await Volume.ReadAsync()).Term - firstTerm;
        if (acknowledging.Moves > terms)
        {
            cluster.Log.Fail($"{Volume.Name} had two primaries: its serving node changed {acknowledging.Moves} times in {terms} terms");
        }

        writers.ForEach(writer => writer.Resume());
    }

    private GuestWriter StartWriter(Node node) => GuestWriter.Start(
        async () =>
        {
            await Task.Delay(ConnectDelay);
            return (NbdEndpoint?)Volume.LocalEndpointOn(node);
        },
        Volume.Load with { Seed = node.Number, OnAcknowledged = sent => acknowledging.Count(node.Name, sent) },
        Volume.Journal);
}
