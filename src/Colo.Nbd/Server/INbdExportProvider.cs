using System.Collections.Concurrent;
using Colo.Nbd.Wire;

namespace Colo.Nbd.Server;

/// <summary>Looks up exports during the handshake, on the connection's thread.</summary>
/// <remarks>A lookup must be repeatable, because one handshake makes several.</remarks>
public interface INbdExportProvider
{
    ValueTask<IReadOnlyList<NbdExport>> ListAsync(NbdPeer peer, CancellationToken cancellationToken);

    /// <summary>An empty name selects the default export.</summary>
    ValueTask<NbdExportAnswer> FindAsync(string name, NbdPeer peer, CancellationToken cancellationToken);
}

public sealed class NbdExportAnswer
{
    private NbdExportAnswer(NbdExport? export, NbdOptionReply refusal, string message)
    {
        Export = export;
        Refusal = refusal;
        Message = message;
    }

    public NbdExport? Export { get; }

    internal NbdOptionReply Refusal { get; }

    public string Message { get; }

    public static NbdExportAnswer Serve(NbdExport export) => new(export, NbdOptionReply.Ack, string.Empty);

    public static NbdExportAnswer Unknown(string message) => new(null, NbdOptionReply.ErrorUnknown, message);

    public static NbdExportAnswer RefusedByPolicy(string message) => new(null, NbdOptionReply.ErrorPolicy, message);

    /// <summary>ERR_SHUTDOWN. The client may retry.</summary>
    public static NbdExportAnswer Unavailable(string message) => new(null, NbdOptionReply.ErrorShutdown, message);
}

/// <summary>A provider without access control. If it has only one export, that is the default export.</summary>
public sealed class NbdExportTable : INbdExportProvider
{
    private readonly ConcurrentDictionary<string, NbdExport> exports = new(StringComparer.Ordinal);

    public NbdExportTable(params IEnumerable<NbdExport> exports)
    {
        foreach (NbdExport export in exports)
        {
            Add(export);
        }
    }

    public void Add(NbdExport export)
    {
        if (!exports.TryAdd(export.Name, export))
        {
            throw new ArgumentException($"there is already an export named '{export.Name}'", nameof(export));
        }
    }

    /// <summary>Existing connections stay open until <see cref="NbdExport.CloseAsync"/>.</summary>
    public bool Remove(NbdExport export) => exports.TryRemove(KeyValuePair.Create(export.Name, export));

    public ValueTask<IReadOnlyList<NbdExport>> ListAsync(NbdPeer peer, CancellationToken cancellationToken) =>
        new(exports.Values.OrderBy(export => export.Name, StringComparer.Ordinal).ToList());

    public ValueTask<NbdExportAnswer> FindAsync(string name, NbdPeer peer, CancellationToken cancellationToken)
    {
        if (exports.TryGetValue(name, out NbdExport? export))
        {
            return new(NbdExportAnswer.Serve(export));
        }

        return name.Length == 0 && exports.Values.ToArray() is [NbdExport only]
            ? new(NbdExportAnswer.Serve(only))
            : new(NbdExportAnswer.Unknown($"no export named '{name}'"));
    }
}
