namespace Colo.Cli.Local;

public sealed record VolumeEvent(DateTimeOffset Time, string Kind, string Message);

public sealed class VolumeEvents(string volume, TimeProvider time, TextWriter log)
{
    private const int Kept = 30;

    /// <summary>A retried step alternates between a few events.</summary>
    private const int Remembered = 4;

    private readonly Queue<VolumeEvent> events = new();
    private readonly Queue<(string Kind, string Message)> recent = new();

    public IReadOnlyList<VolumeEvent> Latest
    {
        get
        {
            lock (events)
            {
                return [.. events];
            }
        }
    }

    public void Add(string kind, string message)
    {
        lock (events)
        {
            if (recent.Contains((kind, message)))
            {
                return;
            }

            recent.Enqueue((kind, message));
            if (recent.Count > Remembered)
            {
                recent.Dequeue();
            }

            events.Enqueue(new VolumeEvent(time.GetUtcNow(), kind, message));
            while (events.Count > Kept)
            {
                events.Dequeue();
            }
        }

        log.TryWriteLine($"{time.GetUtcNow():O} {volume} {kind}: {message}");
    }
}
