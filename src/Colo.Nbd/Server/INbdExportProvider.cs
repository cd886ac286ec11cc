using System.Collections.Concurrent;
using Colo.Nbd.Wire;

namespace Colo.Nbd.Server;

/// <summary>Says which exports there are, and to whom. Asked in every handshake, on the thread of the connection that asks.</summary>
/// <remarks>A look-up only: it must not open or change anything, since INFO, GO and the meta context options each ask once.</remarks>
public interface INbdExportProvider
{
    /// <summary>The answer to NBD_OPT_LIST: only what this peer may know of.</summary>
    ValueTask<IReadOnlyList<NbdExport>> ListAsync(NbdPeer peer, CancellationToken cancellationToken);

    /// <param name="name">As the client spelled it; empty asks for the default export.</param>
    /// <param name="peer">Who asks, with its verified certificate where TLS is on.</param>
    /// <param name="cancellationToken">Ends with the handshake's time limit, or with the server.</param>
    ValueTask<NbdExportAnswer> FindAsync(string name, NbdPeer peer, CancellationToken cancellationToken);
}

/// <summary>An export, or the refusal that the client gets to read (NBD_REP_ERR_* with a message).</summary>
public sealed class NbdExportAnswer
{
    private NbdExportAnswer(NbdExport? export, NbdOptionReply refusal, string message)
    {
        Export = export;
        Refusal = refusal;
        Message = message;
    }

    /// <summary>Null where refused.</summary>
    public NbdExport? Export { get; }

    internal NbdOptionReply Refusal { get; }

    /// <summary>For a person: why it was refused.</summary>
    public string Message { get; }

    public static NbdExportAnswer Serve(NbdExport export) => new(export, NbdOptionReply.Ack, string.Empty);

    /// <summary>No such export (ERR_UNKNOWN): a client may try again when it has been created.</summary>
    public static NbdExportAnswer Unknown(string message) => new(null, NbdOptionReply.ErrorUnknown, message);

    /// <summary>It exists, but not for this peer or not now (ERR_POLICY): an older term, a secondary, a foreign certificate.</summary>
    public static NbdExportAnswer RefusedByPolicy(string message) => new(null, NbdOptionReply.ErrorPolicy, message);
}

/// <summary>The plain provider: a table of exports that anyone who may connect may use. The empty name finds the only one.</summary>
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

    /// <exception cref="ArgumentException">the name is taken.</exception>
    public void Add(NbdExport export)
    {
        if (!exports.TryAdd(export.Name, export))
        {
            throw new ArgumentException($"there is already an export named '{export.Name}'", nameof(export));
        }
    }

    /// <summary>Takes it off the table; its connections live on until <see cref="NbdExport.CloseAsync"/>.</summary>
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
