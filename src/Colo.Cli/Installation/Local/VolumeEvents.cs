using Colo.Control;

namespace Colo.Cli.Installation.Local;

public sealed class VolumeEvents(string volume, TimeProvider time, TextWriter log)
{
    private const int Kept = 30;

    /// <summary>A retried step alternates between a few events.</summary>
    private const int Remembered = 4;

    private readonly Lock adding = new();
    private VolumeEvent[] recent = [];

    public IReadOnlyList<RecordedEvent> Latest { get; private set; } = [];

    public void Add(VolumeEvent happened)
    {
        lock (adding)
        {
            if (recent.Contains(happened))
            {
                return;
            }

            recent = [.. recent.TakeLast(Remembered - 1), happened];
            Latest = [.. Latest.TakeLast(Kept - 1), new(time.GetUtcNow(), happened.Reason, happened.Message, happened.IsWarning)];
        }

        log.TryWriteLine($"{time.GetUtcNow():O} {volume} {happened.Reason}: {happened.Message}");
    }
}
