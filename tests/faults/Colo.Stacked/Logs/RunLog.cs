namespace Colo.Stacked.Logs;

/// <summary>The output of this program, and the folder with one log for each process of the cluster.</summary>
internal sealed class RunLog(string folder)
{
    private readonly string logs = Directory.CreateDirectory(Path.Combine(folder, "all")).FullName;
    private readonly Lock gate = new();

    public string Folder => folder;

    public bool HasFailed { get; private set; }

    public string PathOf(string name) => Path.Combine(logs, name + ".log");

    /// <summary>Writes a line that appears only in the logs and timelines.</summary>
    public void Note(string text) => Append(PathOf("cluster"), $"{DateTime.UtcNow:O} {text}");

    public void Print(string text)
    {
        Console.WriteLine(text);
        Append(Path.Combine(folder, "output"), text);
    }

    public void Fail(string reason)
    {
        HasFailed = true;
        Print("WRONG: " + reason);
    }

    /// <summary>Returns what the logs will contain from now on.</summary>
    public LogExcerpt BeginExcerpt() => new(logs);

    private void Append(string path, string line)
    {
        lock (gate)
        {
            File.AppendAllText(path, line + "\n");
        }
    }
}
