namespace Colo.Stacked.Logs;

/// <summary>The lines that the processes have logged since this object was created.</summary>
internal sealed class LogExcerpt(string folder)
{
    private readonly Dictionary<string, long> starts = new DirectoryInfo(folder).GetFiles().ToDictionary(f => f.FullName, f => f.Length);

    /// <param name="prefix">Selects logs by the start of their names.</param>
    public IEnumerable<(string Log, string Line)> Lines(string prefix = "")
    {
        foreach (string path in Directory.GetFiles(folder, prefix + "*.log"))
        {
            using FileStream file = new(path, FileMode.Open, FileAccess.Read, FileShare.ReadWrite);
            file.Position = starts.GetValueOrDefault(path);
            using StreamReader reader = new(file);

            // The last line is empty or still incomplete.
            foreach (string line in reader.ReadToEnd().Split('\n').SkipLast(1))
            {
                yield return (Path.GetFileNameWithoutExtension(path), line);
            }
        }
    }

    public IEnumerable<AuditEvent> AuditEvents() =>
        Lines("audit-").Select(entry => AuditEvent.Parse(entry.Log[^1] - '0', entry.Line)).OfType<AuditEvent>().OrderBy(e => e.Answered);

    public IEnumerable<(string Log, TrackedConnection Connection)> NewConnections() =>
        from entry in Lines("connections-")
        let connection = TrackedConnection.Parse(entry.Line)
        where connection?.Time is not null
        select (entry.Log, connection);

    /// <summary>Copies the excerpt into a folder, with the time of a node's death and a timeline around it.</summary>
    public async Task SaveAsync(string target, DateTime death)
    {
        Directory.CreateDirectory(target);
        foreach (IGrouping<string, string> log in Lines().GroupBy(entry => entry.Log, entry => entry.Line))
        {
            await File.WriteAllLinesAsync(Path.Combine(target, log.Key + ".log"), log);
        }

        await File.WriteAllTextAsync(Path.Combine(target, "death"), $"{death:O}\n");
        await File.WriteAllLinesAsync(Path.Combine(target, "timeline"), Timeline.Merge(this, death));
    }
}
