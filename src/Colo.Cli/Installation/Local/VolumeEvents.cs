using Colo.Control;

namespace Colo.Cli.Installation.Local;

public sealed class VolumeEvents(string volume, TimeProvider time, TextWriter log)
{
    private const int Kept = 30;

    /// <summary>A retried step alternates between a few events.</summary>
    private const int Remembered = 4;

    private readonly Queue<RecordedEvent> events = new();
    private readonly Queue<VolumeEvent> recent = new();

    public IReadOnlyList<RecordedEvent> Latest
    {
        get
        {
            lock (events)
            {
                return [.. events];
            }
        }
    }

    public void Add(VolumeEvent happened)
    {
        lock (events)
        {
            if (recent.Contains(happened))
            {
                return;
            }

            recent.Enqueue(happened);
            if (recent.Count > Remembered)
            {
                recent.Dequeue();
            }

            events.Enqueue(new(time.GetUtcNow(), happened.Reason, happened.Message, happened.IsWarning));
            while (events.Count > Kept)
            {
                events.Dequeue();
            }
        }

        log.TryWriteLine($"{time.GetUtcNow():O} {volume} {happened.Reason}: {happened.Message}");
    }
}
