using System.Security.Cryptography;
using Colo.Blocks;
using Colo.Contracts;
using Grpc.Core;

namespace Colo.Control;

/// <summary>
/// Observes, plans and executes for the snapshots of one volume. Keep one instance for each volume, because its calls take turns.
/// It stores nothing, so its process may be killed at any time.
/// </summary>
public sealed partial class SnapshotReconciler(string uid, IAgents agents, IVolumeRecordStore records, TimeProvider time)
{
    /// <summary>Enough for the flush of a busy disk, and for the 10 seconds of a filesystem's sync.</summary>
    private static readonly TimeSpan CallTimeout = TimeSpan.FromSeconds(30);
    private static readonly TimeSpan ListTimeout = TimeSpan.FromSeconds(3);

    private readonly SemaphoreSlim turn = new(1);

    public string Uid => uid;

    /// <summary>The simulator replaces this, to stay deterministic.</summary>
    public Func<long> DrawNumber { get; init; } = () => BitConverter.ToInt64(RandomNumberGenerator.GetBytes(sizeof(long)));

    private DateTimeOffset Now => time.GetUtcNow();

    /// <summary>Changes nothing, and does not wait for other calls.</summary>
    /// <inheritdoc cref="ReconcileAsync"/>
    public async Task<VolumeSnapshots> ObserveAsync(
        IReadOnlyList<WantedSnapshot> objects, IReadOnlyCollection<string> holders, CancellationToken token)
    {
        try
        {
            return SnapshotPlanner.Describe(await ReadAsync(objects, holders, token));
        }
        catch (SnapshotException e)
        {
            return Unknown(objects, e);
        }
    }

    /// <summary>Removes and fetches snapshots. Failures are part of the result, which describes the state before the actions.</summary>
    /// <param name="objects">All snapshot objects of the volume. A layer that none of them names is kept as an orphan.</param>
    /// <param name="holders">Nodes that may hold a former copy. Their reports are trusted, so they must not come from the agents.</param>
    public async Task<VolumeSnapshots> ReconcileAsync(
        IReadOnlyList<WantedSnapshot> objects, IReadOnlyCollection<string> holders, CancellationToken token)
    {
        using SemaphoreHold hold = await SemaphoreHold.TakeAsync(turn, token);
        try
        {
            SnapshotInput input = await ReadAsync(objects, holders, token);
            VolumeSnapshots seen = SnapshotPlanner.Describe(input);
            IReadOnlyList<SnapshotAction> actions = SnapshotPlanner.Plan(input);
            try
            {
                SnapshotActionRules.Check(input, actions);
            }
            catch (InvariantException bug)
            {
                return seen with { Failures = [bug.Message, .. seen.Failures], Bug = bug };
            }

            List<string> failures = [.. seen.Failures];
            foreach (SnapshotAction action in actions)
            {
                try
                {
                    await DoAsync(action, input, token);
                }
                catch (SnapshotException e)
                {
                    failures.Add(e.Message);
                }
            }

            return seen with { Failures = failures, IsBusy = seen.IsBusy || actions.Count > 0 };
        }
        catch (SnapshotException e)
        {
            return Unknown(objects, e);
        }
    }

    /// <summary>
    /// Records that the volume returns to a snapshot. The volume's reconciler does the rest, and admits no guest meanwhile. The volume's
    /// status shows the progress as a fill. The caller should take a snapshot first, because the present content is overwritten.
    /// It replaces a revert that has not ended, which needs no snapshot first.
    /// </summary>
    /// <param name="checksOnly">Only throws if the revert would be refused now.</param>
    /// <exception cref="SnapshotException">The volume is in use, or a copy lacks the snapshot.</exception>
    public Task BeginRevertAsync(string id, bool checksOnly, CancellationToken token) =>
        BeginRoundAsync(id, backup: null, checksOnly, token);

    /// <summary>Like a revert, but the volume gets the content of a backup. Only its differences from the snapshot are read.</summary>
    public Task BeginApplyAsync(string id, string backup, CancellationToken token) => BeginRoundAsync(id, backup, checksOnly: false, token);

    private async Task BeginRoundAsync(string id, string? backup, bool checksOnly, CancellationToken token)
    {
        using SemaphoreHold hold = await SemaphoreHold.TakeAsync(turn, token);
        SnapshotInput input = await ReadAsync([], [], token);
        VolumeRecord record = input.Record;
        RequireFilled(record, acceptsRevert: true);
        IReadOnlyList<ObservedAgent> primary = await agents.PollAsync(uid, [record.Primary], token);
        RequireUnused(new()
        {
            PodNodes = [.. record.Consumers.Select(consumer => consumer.Node)],
            HasGuest = primary is [{ Volume.GuestConnections: > 0 }],
        });
        ObservedSnapshot? snapshot = SnapshotPlanner.Describe(input).Find(id);
        if ((snapshot is null ? "no node has it" : snapshot.Unprotected) is { } lack)
        {
            throw new SnapshotException(SnapshotRefusal.NotProtected, $"a revert needs the snapshot on each copy, but {lack}");
        }

        long round = (record.Fill?.Round ?? 0) + 1;
        VolumeRecord next =
            record with { Fill = backup is null ? VolumeFill.Reverting(id, round) : VolumeFill.Applying(backup, id, round) };
        if (!checksOnly && !(await UseRecordAsync(records.TryReplaceAsync(record, next, token))).Done)
        {
            throw new SnapshotException(SnapshotRefusal.RecordChanged, "the volume's record has changed. Try again");
        }
    }

    /// <summary>Without a record, only an object that never got a snapshot can go.</summary>
    private static VolumeSnapshots Unknown(IReadOnlyList<WantedSnapshot> objects, SnapshotException failure) => new()
    {
        Failures = [failure.Message],
        RemovedOwners = [.. objects.Where(wanted => wanted is { IsDeleted: true, Id: null }).Select(wanted => wanted.Owner)],
        IsBusy = true,
    };

    private static void RequireFilled(VolumeRecord record, bool acceptsRevert = false)
    {
        if (record.AwaitsFill && !(acceptsRevert && record.AwaitsRevert))
        {
            throw new SnapshotException(SnapshotRefusal.Filling, "the volume is being filled or reverted");
        }
    }

    private async Task<SnapshotInput> ReadAsync(
        IReadOnlyList<WantedSnapshot> objects, IReadOnlyCollection<string> holders, CancellationToken token)
    {
        VolumeRecord record = await UseRecordAsync(records.ReadAsync(token))
            ?? throw new SnapshotException(SnapshotRefusal.VolumeNotReady, "the volume has no disk yet, or its record is being rebuilt");
        string[] nodes = [.. holders.Append(record.Primary).Union(record.Secondaries.Select(copy => copy.Node), StringComparer.Ordinal)];
        IReadOnlyList<ObservedAgent> seen = await agents.LookAsync(uid, nodes, token);
        SnapshotCopy?[] copies = await Task.WhenAll(seen.Select(agent => ListAsync(agent, token)));
        return new(record, objects, [.. copies.OfType<SnapshotCopy>()]);
    }

    private async Task<SnapshotCopy?> ListAsync(ObservedAgent agent, CancellationToken token)
    {
        // A released copy is not reported, but it lists its snapshots.
        if (agent is not { Answers: true, Status: { } node })
        {
            return null;
        }

        try
        {
            ListSnapshotsReply reply = await agents.Client(agent.Node).ListSnapshotsAsync(new() { Uid = uid }, Options(ListTimeout, token));
            SnapshotReport[] valid = [.. reply.Snapshots.Where(report => IsValid(report.Snapshot))];
            return new(agent.Node, node.ReplicationAddress, valid) { IsOutdated = node.IsOutdated };
        }
        catch (Exception e) when (e is RpcException or ObjectDisposedException && !token.IsCancellationRequested)
        {
            return null;
        }
    }

    private static bool IsValid(SnapshotIdentity? snapshot) => snapshot is { IsValid: true, SizeBytes: > 0 };

    private Task DoAsync(SnapshotAction action, SnapshotInput input, CancellationToken token) => action switch
    {
        SnapshotAction.Remove remove => RemoveAsync(remove, input.Record, token),
        SnapshotAction.Fetch fetch => FetchAsync(fetch, input, token),
        SnapshotAction.CopyDefinition copy => CopyDefinitionAsync(copy, input, token),
        _ => CutAsync([new(this, input, owner: "", definition: null)], cut => cut(), token),
    };

    private Task<FetchSnapshotReply> FetchAsync(SnapshotAction.Fetch fetch, SnapshotInput input, CancellationToken token)
    {
        IEnumerable<SnapshotLocation> all = input.LocationsOf(fetch.Snapshot.Id).Where(location => location.Node != fetch.Node);
        FetchSnapshotRequest request = new()
        {
            Uid = uid,
            Snapshot = fetch.Snapshot,
            Source = fetch.Source.LocationOf(fetch.Snapshot.Id).Among(all).For(fetch.Node),
            CommonId = fetch.CommonId,
        };
        return CallAsync(fetch.Node, (agent, options) => agent.FetchSnapshotAsync(request, options), token);
    }

    private Task<RemoveSnapshotReply> RemoveAsync(SnapshotAction.Remove remove, VolumeRecord record, CancellationToken token)
    {
        RemoveSnapshotRequest request = new()
        {
            Uid = uid,
            Id = remove.Id,
            OnlyIfCutting = remove.OnlyIfCutting,
            RecordRevision = remove.Node == record.Primary || record.ReplicatesTo(remove.Node) ? 0 : record.Revision,
        };
        return CallAsync(remove.Node, (agent, options) => agent.RemoveSnapshotAsync(request, options), token);
    }

    private async Task<T> CallAsync<T>(
        string node, Func<Contracts.Agent.AgentClient, CallOptions, AsyncUnaryCall<T>> call, CancellationToken token)
    {
        try
        {
            return await call(agents.Client(node), Options(CallTimeout, token));
        }
        catch (Exception e) when (e is RpcException or ObjectDisposedException && !token.IsCancellationRequested)
        {
            Status status = (e as RpcException)?.Status ?? new(StatusCode.Unavailable, "its connection was closed");
            string reason = status.StatusCode == StatusCode.ResourceExhausted ? SnapshotRefusal.NoSpace : SnapshotRefusal.VolumeNotReady;
            throw new SnapshotException(reason, $"{node}: {ReportCheck.Cut(status.Detail)}", e);
        }
    }

    private static CallOptions Options(TimeSpan timeout, CancellationToken token) =>
        new(deadline: DateTime.UtcNow + timeout, cancellationToken: token);

    private static async Task<T> UseRecordAsync<T>(Task<T> call)
    {
        try
        {
            return await call;
        }
        catch (Exception e) when (e is IOException or InvalidDataException)
        {
            throw new SnapshotException(SnapshotRefusal.VolumeNotReady, $"the volume's record is unavailable: {e.Message}", e);
        }
    }
}
