using Colo.Cli.Installation;
using Colo.Cli.Snapshots;
using Colo.Contracts;
using Colo.Kubernetes;

namespace Colo.Cli.Backups;

/// <summary>A backup target of a cluster, or a local directory.</summary>
internal interface IBackups : IAsyncDisposable
{
    /// <summary>Names it in a message, such as "the target offsite".</summary>
    string Place { get; }

    /// <summary>Oldest first.</summary>
    Task<CatalogEntry[]> ListAsync(CancellationToken token);

    /// <summary>Returns a snapshot that a new volume can name as its source. It copies no data.</summary>
    Task<SnapshotRow> ImportAsync(CatalogEntry backup, CancellationToken token);

    /// <inheritdoc cref="ISnapshots.ReadDefinitionAsync"/>
    Task<string> ReadDefinitionAsync(SnapshotRow imported, CancellationToken token);

    /// <summary>Follows the fill of a volume from that snapshot. A directory is read only while this watch runs.</summary>
    FillWatch Watch(SnapshotRow imported, ObjectKey volume);
}
