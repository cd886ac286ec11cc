using System.Formats.Tar;
using System.IO.Compression;
using System.Text;
using Colo.Cli.Output;

namespace Colo.Cli.Reports;

/// <summary>A tar.gz of limited size that lists what it lacks. Several tasks may add to it.</summary>
internal sealed class ReportArchive(Stream file, long maxBytes = ReportArchive.DefaultMaxBytes) : IDisposable
{
    public const string MissingFile = "missing.txt";

    /// <summary>Logs shrink to about a tenth, so the archive fits GitHub's limit of 25 MB for an attachment.</summary>
    private const long DefaultMaxBytes = 200 << 20;

    private readonly Lock guard = new();
    private readonly List<string> missing = [];
    private readonly TarWriter tar = new(new GZipStream(file, CompressionLevel.Optimal, leaveOpen: true));
    private long roomBytes = maxBytes;

    public void Add(string name, string redactedText)
    {
        byte[] content = Encoding.UTF8.GetBytes(redactedText);
        lock (guard)
        {
            if (content.Length > roomBytes)
            {
                AddMissing(name, "The archive has reached its size limit. Lower --tail.");
                return;
            }

            roomBytes -= content.Length;
            Write(name, content);
        }
    }

    public void AddMissing(string name, string reason)
    {
        lock (guard)
        {
            missing.Add($"{name}: {Redaction.OfText(reason).ReplaceLineEndings(" ")}\n");
        }
    }

    /// <returns>The number of missing parts.</returns>
    public int Finish()
    {
        Write(MissingFile, Encoding.UTF8.GetBytes(string.Concat(missing.Order(StringComparer.Ordinal))));
        return missing.Count;
    }

    public void Dispose() => tar.Dispose();

    private void Write(string name, byte[] content) =>
        tar.WriteEntry(new PaxTarEntry(TarEntryType.RegularFile, $"colo-report/{name}") { DataStream = new MemoryStream(content) });
}
