using Colo.Contracts;

namespace Colo.Control.Tests.Snapshots;

internal static class Examples
{
    public const long Size = 64 << 20;

    public static ReplicatedVolumeSnapshot Of(string name, SnapshotSpec spec, SnapshotStatus? status = null) =>
        new() { Metadata = new() { Name = name }, Spec = spec, Status = status };

    public static ReplicatedVolumeSnapshot Taken(string name, string volume, long id = 1) =>
        Of(name, new() { Volume = volume }, new() { Id = SnapshotIdentity.IdOf(id), Size = new(Size) });

    public static ReplicatedVolume Volume(long size = Size) => new() { Metadata = new() { Name = "v" }, Spec = new() { Size = new(size) } };

    public static ObservedSnapshot On(params string[] nodes) =>
        new(new() { Id = SnapshotIdentity.IdOf(1), SizeBytes = Size }, 0, [.. nodes.Select(node => new SnapshotLocation { Node = node })]);
}
