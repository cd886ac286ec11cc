using Colo.Chaos.World;
using Colo.Nbd.Client;
using Colo.Testing;

namespace Colo.Chaos;

/// <summary>
/// One writer on each node, all with the same journal. A writer never leaves its node. If a replaced primary went on acknowledging
/// writes, <see cref="Moves"/> would exceed the number of terms.
/// </summary>
internal sealed class Guests(WriteJournal journal)
{
    private static readonly GuestWriterOptions Load = new()
    {
        Workers = 4,
        ReadBackRate = 1.0 / 8,
        FlushRate = 1.0 / 32,
        AllowNewerReads = true,
        HandshakeTimeout = TimeSpan.FromSeconds(2),

        // A few hundred requests a second leave enough of two cores for the rest of the run.
        ThinkTime = TimeSpan.FromMilliseconds(4),
    };

    private readonly AcknowledgingNodes acknowledging = new();
    private readonly SemaphoreSlim restarting = new(1);
    private readonly Dictionary<string, GuestWriter> writers = new(StringComparer.Ordinal);
    private int seed;

    public WriteJournal Journal => journal;

    public long Writes => acknowledging.Writes;

    public long Reads { get; private set; }

    public long Flushes { get; private set; }

    /// <summary>How often the acknowledging node has changed. Each change needs a new term.</summary>
    public int Moves => acknowledging.Moves;

    /// <summary>The longest time between two acknowledgements in this round.</summary>
    public TimeSpan LongestSilence => acknowledging.LongestSilence;

    public void Start(Testbed testbed, int round)
    {
        acknowledging.ResetSilence();
        seed = round * 100;
        foreach (string node in Testbed.Nodes)
        {
            StartWriter(testbed, node);
        }
    }

    /// <summary>The guest dies with its requests in flight, and its successor writes to the same slots.</summary>
    public async Task RestartAsync(Testbed testbed, string node)
    {
        await restarting.WaitAsync();
        await StopAsync(writers[node]);
        StartWriter(testbed, node);
        restarting.Release();
    }

    public async Task StopAsync()
    {
        foreach (GuestWriter writer in writers.Values)
        {
            await StopAsync(writer);
        }
    }

    private async Task StopAsync(GuestWriter writer)
    {
        await writer.DisposeAsync();
        Reads += writer.Reads;
        Flushes += writer.Flushes;
    }

    private void StartWriter(Testbed testbed, string node) => writers[node] = GuestWriter.Start(
        () => Task.FromResult<NbdEndpoint?>(NbdEndpoint.Unix(testbed.GuestSocket(node), testbed.Uid + "/local")),
        Load with { Seed = seed += 10, OnAcknowledged = sent => acknowledging.Count(node, sent) },
        journal);
}
