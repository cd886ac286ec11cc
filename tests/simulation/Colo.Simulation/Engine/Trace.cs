using System.Security.Cryptography;
using System.Text;

namespace Colo.Simulation.Engine;

/// <summary>The log of a run. It keeps the last lines and a hash of all lines. The same seed gives the same hash.</summary>
internal sealed class Trace(Engine engine, int keep, TextWriter? live) : IDisposable
{
    private readonly IncrementalHash hash = IncrementalHash.CreateHash(HashAlgorithmName.SHA256);
    private readonly Queue<string> last = new();

    public IReadOnlyCollection<string> Last => last;

    public void Log(string line)
    {
        string text = FormattableString.Invariant($"{engine.Elapsed.TotalSeconds,11:F6} {line}");
        hash.AppendData(Encoding.UTF8.GetBytes(text));
        last.Enqueue(text);
        if (last.Count > keep)
        {
            last.Dequeue();
        }

        live?.WriteLine(text);
    }

    public string Hash => Convert.ToHexStringLower(hash.GetCurrentHash().AsSpan(0, 8));

    public void Dispose() => hash.Dispose();
}
