using System.Text.Json;
using System.Text.Json.Serialization;
using Colo.Contracts;
using Colo.Linux;
using Colo.Replication;

namespace Colo.Agent.Volumes;

public sealed class StoredReplicaFile(string path, IReadOnlyList<string>? guardPaths = null) : IReplicaStateFile
{
    /// <summary>Enough for the longest allowed names and paths, or for 64 layers. A larger state gets larger slots.</summary>
    private const int SlotBytes = 16 << 10;

    // The slots are preallocated, because a restarted agent must write the state before it serves, even if the pool is full.
    private readonly AtomicFile file = new(path, "replica", slotBytes: SlotBytes);
    private readonly List<StateRollbackGuard> guards = [.. (guardPaths ?? []).Select(w => new StateRollbackGuard(w))];

    Task<StoredReplica?> IReplicaStateFile.ReadAsync() => FileThread.RunAsync(Read);

    Task IReplicaStateFile.BeginAsync(StoredReplica first) => FileThread.RunAsync(() => Begin(first));

    Task IReplicaStateFile.WriteAsync(StoredReplica state) => FileThread.RunAsync(() => Write(state));

    /// <exception cref="VolumeFaultException">The file is damaged, an old copy, or of a newer version.</exception>
    public StoredReplica? Read()
    {
        try
        {
            // A missing file is not a rollback, because a new replica has none. Prepare says whether the replica must exist.
            if (!file.Exists || file.Read(guards.Select(s => s.Read()).DefaultIfEmpty(0).Max()) is not { } content)
            {
                return null;
            }

            StoredReplica stored = JsonSerializer.Deserialize(content.Bytes.Span, StoredReplicaJson.Default.StoredReplica)
                ?? throw new JsonException("null");
            return Checked(file.Path, ReplicaStateMigration.ToCurrent(stored));
        }
        catch (Exception e) when (e is JsonException or NotSupportedException)
        {
            throw new VolumeFaultException(VolumeFaultKind.Damaged, $"{file.Path} is not a valid replica state: {e.Message}", e);
        }
        catch (StateFileException e) when (e.Error != StateFileError.Io)
        {
            throw new VolumeFaultException(VolumeFaultKind.Damaged, e.Message, e);
        }
    }

    public void Begin(StoredReplica state)
    {
        guards.ForEach(s => s.Delete());
        Write(state);
    }

    public void Write(StoredReplica state)
    {
        long sequence = file.Write(JsonSerializer.SerializeToUtf8Bytes(state, StoredReplicaJson.Default.StoredReplica));
        guards.ForEach(s => s.Update(sequence));
    }

    /// <summary>The JSON reader enforces neither non-null properties nor defined enum values.</summary>
    private static bool IsComplete(StoredReplica state) =>
        state is { RecordRevision: >= 0, Generation: not null, PeerGeneration: not null }
        && state is { BootId: not null, DiskIdentity: not null }
        && state.Spec is
        {
            Uid: not null, Name: not null, Namespace: not null, Pool: not null, ArbiterDirectory: not null, PlainExportName: not null,
            Buffer: { LimitBytes: > 0 } buffer,
            Peer: null or { Node: not null, ReplicationAddress: not null, ExportName: not null, QmpAddress: not null },
        }
        && state.Spec.Role is Role.Primary or Role.Secondary
        && Enum.IsDefined(state.Spec.RecoveryPoint) && Enum.IsDefined(buffer.Medium) && Enum.IsDefined(buffer.OnFull)
        && (state.Spec.ArbiterDirectory.Length == 0 || Path.IsPathFullyQualified(state.Spec.ArbiterDirectory));

    private static bool AreValid(IReadOnlyList<StoredLayer> layers, long diskBytes) =>
        layers.All(layer => layer is { Id: not null, Owner: not null, Size: > 0 } && layer.Size <= diskBytes && layer.ToIdentity().IsValid)
        && layers.DistinctBy(layer => layer.Id, StringComparer.Ordinal).Count() == layers.Count;

    private static StoredReplica Checked(string path, StoredReplica state)
    {
        string? fault =
            state.Version > StoredReplica.CurrentVersion
                ? $"version {state.Version} is newer than this agent ({StoredReplica.CurrentVersion})"
            : state.Version < 1 ? $"version {state.Version} does not exist"
            : !IsComplete(state) ? "a field is missing or has an unknown value"
            : !AreValid(state.Layers, state.Spec.SizeBytes) ? "its list of snapshots is invalid"
            : state.Spec.SizeBytes < 4096 || state.Spec.SizeBytes % 4096 != 0 ? $"invalid size {state.Spec.SizeBytes}"
            : state.Spec.Term < 1 || state.HighestTerm < state.Spec.Term ? $"invalid terms {state.Spec.Term} and {state.HighestTerm}"
            : Path.GetFileName(Path.GetDirectoryName(path)) != state.Spec.Uid ? $"is the state of volume {state.Spec.Uid}"
            : null;
        return fault is null ? state : throw new VolumeFaultException(VolumeFaultKind.Damaged, $"{path}: {fault}");
    }
}

[JsonSourceGenerationOptions(
    PropertyNamingPolicy = JsonKnownNamingPolicy.CamelCase,
    UseStringEnumConverter = true,
    WriteIndented = true)]
[JsonSerializable(typeof(StoredReplica))]
internal sealed partial class StoredReplicaJson : JsonSerializerContext;
