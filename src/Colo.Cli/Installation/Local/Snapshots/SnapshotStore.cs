using System.Text.Json;
using System.Text.Json.Serialization;
using Colo.Contracts;
using Colo.Control;

namespace Colo.Cli.Installation.Local;

/// <summary>The counterpart of a ReplicatedVolumeSnapshot object.</summary>
/// <param name="Uid">The owner of its layers.</param>
public sealed record LocalSnapshot(string Name, string Uid, string VolumeUid)
{
    /// <summary>Null until it has been taken.</summary>
    public string? Id { get; init; }

    public DateTimeOffset? Time { get; init; }

    public long SizeBytes { get; init; }

    public string? Group { get; init; }

    /// <summary>Only for a snapshot of a whole VM.</summary>
    public SnapshotOfVm? Vm { get; init; }

    /// <summary>The directory for whose backup it was taken. The next backup into that directory deletes it.</summary>
    public string? BackupDirectory { get; init; }

    /// <summary>Its last complete backup. The target is a directory.</summary>
    public BackupStatus? Backup { get; init; }

    /// <summary>The <see cref="RevertMember.Round"/> of its volume in the last revert of its whole group.</summary>
    public long? RevertRound { get; init; }

    /// <summary>Its name is free. The entry stays until every copy has removed its layer.</summary>
    public bool IsDeleted { get; init; }

    [JsonIgnore]
    public bool IsUsable => this is { Id: not null, IsDeleted: false };

    public WantedSnapshot AsWanted() => new(Uid, Id, IsDeleted);

    /// <summary>Its status has only what is stored, and assumes that the nodes still hold it.</summary>
    public ReplicatedVolumeSnapshot AsObject(ObjectMetadata volume, IEnumerable<LocalSnapshot> all) => new()
    {
        Metadata = new() { Name = Name, Namespace = volume.Namespace, Uid = Uid },
        Spec = new()
        {
            Volume = volume.Name,
            Vm = Vm?.Name,
            Group = Group,
            GroupSize = Group is null ? 1 : all.Count(other => (other.Group, other.Time) == (Group, Time)),
        },
        Status = new()
        {
            Phase = SnapshotPhase.Ready,
            Id = Id,
            Time = Time,
            Size = Id is null ? null : new ByteQuantity(SizeBytes),
            Consistency = Vm?.Consistency,
            Backup = Backup,
        },
    };

    public LocalSnapshot TakenAs(SnapshotIdentity taken) => this with
    {
        Id = taken.Id,
        Time = DateTimeOffset.FromUnixTimeMilliseconds(taken.TimeUnixMilliseconds),
        SizeBytes = taken.SizeBytes,
    };
}

/// <param name="Definition">An encoded <see cref="VmDefinition"/>.</param>
/// <param name="Fault">Why the guest was not frozen although it should have been.</param>
public sealed record SnapshotOfVm(string Name, int Disks, string Definition, SnapshotConsistency Consistency, string? Fault = null);

/// <summary>The content of snapshots.json, which only the control loop writes while it runs.</summary>
public sealed class SnapshotStore(LocalLayout layout, LocalState state)
{
    private readonly Lock changing = new();

    /// <summary>Gives up the snapshots that a killed loop was taking. Their command has failed, and they must not appear later.</summary>
    public IReadOnlyList<LocalSnapshot> All { get; private set; } =
        [.. Load(layout, state).Select(snapshot => snapshot.Id is null ? snapshot with { IsDeleted = true } : snapshot)];

    /// <summary>Omits the entries of unknown volumes. The `down` of a former release may have left them behind.</summary>
    public static IReadOnlyList<LocalSnapshot> Load(LocalLayout layout, LocalState state)
    {
        try
        {
            LocalSnapshot[] all = VolumeDocument.FromJson<Content>(File.ReadAllText(layout.Snapshots)).Snapshots;
            return all is not null && all.All(snapshot => snapshot is { Name: not null, Uid: not null })
                ? [.. all.Where(snapshot => state.Volumes.Any(volume => volume.Uid == snapshot.VolumeUid))]
                : throw new JsonException("a snapshot is incomplete");
        }
        catch (Exception e) when (e is FileNotFoundException or DirectoryNotFoundException)
        {
            return [];
        }
        catch (JsonException e)
        {
            throw new CommandException(
                ExitCode.Failed, $"{layout.Snapshots}: {e.Message}. If you remove this file, the snapshots return under new names");
        }
    }

    /// <summary>The snapshot of this name, or else the members of this group.</summary>
    public static IReadOnlyList<LocalSnapshot> Named(IEnumerable<LocalSnapshot> all, string name) =>
        all.Where(snapshot => snapshot.IsUsable && (snapshot.Name == name || snapshot.Group == name)).ToArray() is [_, ..] found
            ? found
            : throw new CommandException(ExitCode.Usage, $"no snapshot '{name}'. See `coloctl local snapshot list`");

    public void Change(Func<IReadOnlyList<LocalSnapshot>, IEnumerable<LocalSnapshot>> change)
    {
        lock (changing)
        {
            LocalSnapshot[] next = [.. change(All)];
            if (!next.SequenceEqual(All))
            {
                LocalState.SaveJson(layout.Snapshots, new Content(next));
                All = next;
            }
        }
    }

    public void NoteBackup(SnapshotRequest note) =>
        Change(all => all.Select(one => one.IsUsable && one.Name == note.Name ? one with { Backup = note.Backup } : one));

    /// <summary>Works on a full disk too, because a deletion is what frees space. The removal of the entries then saves the file.</summary>
    public void MarkDeleted(IReadOnlyList<LocalSnapshot> snapshots)
    {
        lock (changing)
        {
            All = [.. All.Select(known => snapshots.Any(s => s.Uid == known.Uid) ? known with { IsDeleted = true } : known)];
            try
            {
                LocalState.SaveJson(layout.Snapshots, new Content([.. All]));
            }
            catch (IOException)
            {
                // If the loop ends before the next save, the snapshots are listed again.
            }
        }
    }

    private sealed record Content(LocalSnapshot[] Snapshots);
}
