using System.Text;
using Colo.Agent.Pools;
using Colo.Linux;
using Colo.Replication;

namespace Colo.Agent.Volumes;

/// <summary>Keeps the definition of a snapshot's VM in the file snapshot-ID.vm, beside its layer.</summary>
internal sealed class DefinitionFiles(string replicaDirectory) : IDefinitionFiles
{
    private const string Suffix = ".vm";

    public Task<IReadOnlyDictionary<string, string>> ReadAllAsync() => FileThread.RunAsync<IReadOnlyDictionary<string, string>>(() =>
        Ids().Select(id => (Id: id, Text: TryRead(id))).Where(file => file.Text is not null)
            .ToDictionary(file => file.Id, file => file.Text!, StringComparer.Ordinal));

    public Task StoreAsync(string id, string definition) => FileThread.RunAsync(() =>
    {
        if (TryRead(id) is null)
        {
            Delete(id);
            FileOf(id).Write(Encoding.ASCII.GetBytes(definition));
        }

        // The layer may have been deleted meanwhile.
        if (!Paths.Exists(PoolLayout.LayerIn(replicaDirectory, id)))
        {
            Delete(id);
        }
    });

    public void Delete(string id) => Directories.DeleteFile(FileOf(id).Path);

    public IEnumerable<string> Ids() => Directory.GetFiles(replicaDirectory, $"{PoolLayout.SnapshotPrefix}*{Suffix}")
        .Select(path => Path.GetFileNameWithoutExtension(path)[PoolLayout.SnapshotPrefix.Length..]);

    private string? TryRead(string id)
    {
        try
        {
            return FileOf(id).Read() is { } content ? Encoding.ASCII.GetString(content.Bytes.Span) : null;
        }
        catch (StateFileException)
        {
            return null;
        }
    }

    private AtomicFile FileOf(string id) => new(Path.Combine(replicaDirectory, PoolLayout.SnapshotPrefix + id + Suffix), "vmdef");
}
