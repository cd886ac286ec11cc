using Colo.Contracts;

namespace Colo.Cli.Installation;

/// <summary>The snapshots of an installation. A timeout of null means the default of each step.</summary>
internal interface ISnapshots
{
    /// <param name="scope">Null: all namespaces.</param>
    Task<IReadOnlyList<SnapshotRow>> ListAsync(string? scope, CancellationToken token);

    /// <summary>The snapshot of this name in the current namespace, or else the members of this group.</summary>
    Task<IReadOnlyList<SnapshotRow>> NamedAsync(string name, CancellationToken token);

    /// <returns>Null if the snapshot is gone.</returns>
    Task<SnapshotStatus?> StatusAsync(SnapshotRow row, CancellationToken token);

    /// <summary>Requests one snapshot of each volume, with one point in time.</summary>
    /// <param name="name">Null names them after their volume or VM, and the time.</param>
    /// <param name="volumes">As the user gives them.</param>
    Task<IReadOnlyList<SnapshotRow>> CreateAsync(
        string? name, IReadOnlyList<string> volumes, SnapshotSpec spec, TimeSpan? timeout, CancellationToken token);

    /// <summary>Requests the snapshots of a VM's disks. It completes the request of an interrupted command with the same name.</summary>
    Task<IReadOnlyList<SnapshotRow>> CreateAsync(
        string? name, ProtectedVirtualMachine vm, SnapshotSpec spec, TimeSpan? timeout, CancellationToken token);

    /// <param name="rows">A result of <see cref="NamedAsync"/>.</param>
    Task DeleteAsync(IReadOnlyList<SnapshotRow> rows, CancellationToken token);

    /// <summary>Returns once the revert has begun on all volumes.</summary>
    /// <param name="rows">A result of <see cref="NamedAsync"/>.</param>
    /// <param name="mayHaveBegun">Gets true once the request may be stored, and false if it is refused.</param>
    Task<BegunRevert> RevertAsync(IReadOnlyList<SnapshotRow> rows, Action<bool> mayHaveBegun, TimeSpan? timeout, CancellationToken token);

    /// <summary>Returns a connection to an NBD server whose default export is the snapshot.</summary>
    Task<Stream> ConnectAsync(SnapshotRow row, CancellationToken token);

    /// <summary>Returns the encoded <see cref="VmDefinition"/>.</summary>
    /// <exception cref="InvalidDataException">It cannot be read.</exception>
    Task<string> ReadDefinitionAsync(SnapshotRow row, TimeSpan? timeout, CancellationToken token);
}

/// <param name="Message">Names the snapshot that holds the former content.</param>
/// <param name="ReadStatus">Returns the status of a snapshot's volume, or null while that is older than the revert.</param>
internal sealed record BegunRevert(string Message, Func<SnapshotRow, CancellationToken, Task<ReplicatedVolumeStatus?>> ReadStatus);
