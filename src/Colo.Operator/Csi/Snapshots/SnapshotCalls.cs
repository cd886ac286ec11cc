using Colo.Contracts;
using Colo.Csi;
using Colo.Kubernetes;
using Google.Protobuf.WellKnownTypes;
using Grpc.Core;

namespace Colo.Operator.Csi.Snapshots;

/// <summary>The snapshot calls of the CSI services. They read from the API server, so that each one sees the calls before it.</summary>
internal sealed class SnapshotCalls(DriverSnapshots snapshots, TimeProvider time)
{
    /// <summary>A token is this prefix and the last name of the former page.</summary>
    private const string TokenPrefix = "after/";

    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(200);

    /// <summary>Returns when the snapshots are taken. The caller repeats the call until they are ready.</summary>
    public async Task<Snapshot[]> CreateAsync(IReadOnlyList<SnapshotRequest> orders, CancellationToken token)
    {
        CallWait wait = new(time, PollInterval);
        Resource<ReplicatedVolumeSnapshot>[] members = [.. await snapshots.EnsureAsync(orders, token)];
        for (int i = 0; i < members.Length; i++)
        {
            while (!members[i].IsTaken())
            {
                await wait.PauseAsync(members[i].WhyNotReady(), token);
                members[i] = await snapshots.GetAsync(orders[i].Name, token);
            }
        }

        return [.. members.Select(ToMessage)];
    }

    public async Task DeleteAsync(string id, CancellationToken token) =>
        await snapshots.DeleteAsync(id.Length > 0 ? id : throw CsiError.Invalid("The snapshot ID is missing."), token);

    public async Task<ListSnapshotsResponse> ListAsync(Colo.Csi.ListSnapshotsRequest request, CancellationToken token)
    {
        if (request.MaxEntries < 0)
        {
            throw CsiError.Invalid("The maximum number of entries must not be negative.");
        }

        string after = request.StartingToken.Length == 0 ? ""
            : request.StartingToken.StartsWith(TokenPrefix, StringComparison.Ordinal) ? request.StartingToken[TokenPrefix.Length..]
            : throw CsiError.Of(StatusCode.Aborted, "The starting token is invalid. List again without one.");
        IReadOnlyList<Resource<ReplicatedVolumeSnapshot>> candidates = request.SnapshotId.Length == 0 ? await snapshots.ListAsync(token)
            : await snapshots.FindAsync(request.SnapshotId, token) is { } named ? [named]
            : [];
        Snapshot[] found =
        [
            .. candidates.Where(s => s.IsTaken() && !s.IsBeingDeleted && string.CompareOrdinal(s.Key.Name, after) > 0)
                .Where(s => request.SourceVolumeId.Length == 0 || s.Value.Spec.Volume == request.SourceVolumeId)
                .OrderBy(s => s.Key.Name, StringComparer.Ordinal).Select(ToMessage),
        ];
        int count = request.MaxEntries > 0 ? Math.Min(request.MaxEntries, found.Length) : found.Length;
        return new()
        {
            Entries = { found[..count].Select(snapshot => new ListSnapshotsResponse.Types.Entry { Snapshot = snapshot }) },
            NextToken = count < found.Length ? TokenPrefix + found[count - 1].SnapshotId : "",
        };
    }

    /// <summary>Returns the members of a group that are not being deleted.</summary>
    /// <param name="expected">The call fails if it names some members but not all, or a snapshot of another group.</param>
    public async Task<Snapshot[]> MembersAsync(string group, IReadOnlyList<string> expected, CancellationToken token)
    {
        if (group.Length == 0)
        {
            throw CsiError.Invalid("The group snapshot ID is missing.");
        }

        Resource<ReplicatedVolumeSnapshot>[] all = [.. (await snapshots.ListAsync(token)).Where(s => !s.IsBeingDeleted)];
        return expected.Count > 0 && all.FirstOrDefault(s => expected.Contains(s.Key.Name) != (s.Value.Spec.Group == group)) is { } odd
            ? throw CsiError.Invalid($"The snapshot IDs differ from the members of the group {group} in {odd.Key.Name}.")
            : [.. all.Where(s => s.Value.Spec.Group == group).Select(ToMessage)];
    }

    private static Snapshot ToMessage(Resource<ReplicatedVolumeSnapshot> snapshot) => new()
    {
        SnapshotId = snapshot.Key.Name,
        SourceVolumeId = snapshot.Value.Spec.Volume ?? "",
        SizeBytes = snapshot.SizeBytes(),
        CreationTime = Timestamp.FromDateTimeOffset(snapshot.Time()),
        ReadyToUse = snapshot.IsReady(),
        GroupSnapshotId = snapshot.Value.Spec.Group ?? "",
    };
}
