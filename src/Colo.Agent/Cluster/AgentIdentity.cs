using System.Text;
using Colo.Agent.Options;
using Colo.Linux;

namespace Colo.Agent.Cluster;

/// <summary>Distinguishes this process and its storage from others with the same node name.</summary>
public sealed class AgentIdentity
{
    private const string FileName = ".agent-id";

    private AgentIdentity(string storage) => Storage = storage;

    public string Instance { get; } = Guid.NewGuid().ToString("N");

    public DateTimeOffset Started { get; } = TimeProvider.System.GetUtcNow();

    /// <summary>Stored in the first pool. It survives restarts, and differs for an agent on other disks.</summary>
    public string Storage { get; }

    /// <summary>Uses a temporary ID if the pool hangs or fails, so that the agent can still serve its other pools.</summary>
    public static AgentIdentity Open(AgentOptions options)
    {
        string pool = options.Pools.OrderBy(p => p.Key, StringComparer.Ordinal).First().Value;
        string newId = Guid.NewGuid().ToString("N");
        Task<string> stored = FileThread.RunAsync(() => ReadOrStore(pool, newId));
        return new(stored.Wait(options.Limits.ProbeTimeout) ? stored.Result : newId);
    }

    private static string ReadOrStore(string pool, string newId)
    {
        try
        {
            Directories.Create(pool);
            AtomicFile file = new(Path.Combine(pool, FileName), "agentid");
            if (file.Read() is { } known && Guid.TryParse(Encoding.ASCII.GetString(known.Bytes.Span), out Guid id))
            {
                return id.ToString("N");
            }

            file.Write(Encoding.ASCII.GetBytes(newId));
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // With a new ID, this start waits a few seconds for the Lease of the former process.
        }

        return newId;
    }
}
