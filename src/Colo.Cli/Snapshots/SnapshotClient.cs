using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Cli.Cluster;
using Colo.Cli.Nodes;
using Colo.Cli.Status;
using Colo.Contracts;
using Colo.Kubernetes;

namespace Colo.Cli.Snapshots;

/// <summary>
/// Reads and writes ReplicatedVolumeSnapshots. That of a claim is in the operator's namespace, and its name begins with the claim's
/// namespace. Its user sees it in the claim's namespace, without that prefix.
/// </summary>
internal sealed class SnapshotClient(ClusterConnection cluster)
{
    public const string ClaimAnnotation = "colo.dev/claim";

    private static readonly TimeSpan Poll = TimeSpan.FromMilliseconds(250);

    private readonly ResourceClient<ReplicatedVolumeSnapshot> objects = new(cluster.Client, Type) { RequestTimeout = cluster.Timeout };

    public ClusterConnection Cluster => cluster;

    private static ResourceType<ReplicatedVolumeSnapshot> Type =>
        new(ReplicatedVolume.Group, ReplicatedVolume.Version, ReplicatedVolumeSnapshot.Plural, VolumeDocument.JsonOptions);

    public static string ObjectName(string name, VolumeClaim? claim) => claim is null ? name : $"{claim.Namespace}.{name}";

    /// <summary>The claims of all namespaces share the operator's, and a group's name cannot contain a dot.</summary>
    public static string GroupName(string name, string? claimNamespace) =>
        claimNamespace is null ? name : $"{name}-{VolumeFill.IdOf(claimNamespace)[..8]}";

    public static VolumeClaim? ParseClaim(string? text) => text?.Split('/') is [var space, var name] ? new(space, name) : null;

    /// <summary>Records what a backup and a restore need after the claim is gone.</summary>
    public static Dictionary<string, string> OriginAnnotations(VolumeClaim claim, string? volumeMode, string? filesystem) =>
        new (string Key, string? Value)[]
        {
            (ClaimAnnotation, $"{claim.Namespace}/{claim.Name}"),
            (SnapshotOrigin.VolumeModeAnnotation, volumeMode),
            (SnapshotOrigin.FilesystemAnnotation, filesystem),
        }.Where(pair => pair.Value is not null).ToDictionary(pair => pair.Key, pair => pair.Value!, StringComparer.Ordinal);

    /// <param name="scope">Null: all namespaces.</param>
    public async Task<IReadOnlyList<SnapshotRow>> ListAsync(string? scope, CancellationToken token)
    {
        IReadOnlyList<Resource<ColoNode>> nodes = await cluster.TryListAsync(NodeClient.Type, new(), token) ?? [];
        HashSet<string> ofOperators = [.. nodes.Select(node => node.Key.Namespace)];
        ResourceList<ReplicatedVolumeSnapshot> own = await ExplainedAsync(() => objects.ListAsync(new() { Namespace = scope }, token));
        foreach (UnreadableObject unreadable in own.Unreadable)
        {
            await Console.Error.WriteLineAsync($"{unreadable.Key} is not shown, because this version of coloctl cannot read it");
        }

        List<Resource<ReplicatedVolumeSnapshot>> all = [.. own.Items];
        foreach (string other in ofOperators.Where(space => scope is not null && space != scope))
        {
            all.AddRange(await cluster.TryListAsync(Type, new() { Namespace = other }, token) ?? []);
        }

        // A tenant can write the annotation too, so it counts only in the operator's namespace.
        return
        [
            .. from snapshot in all.Select(resource => resource.Value)
               let annotation = snapshot.Metadata.Annotations?.GetValueOrDefault(ClaimAnnotation)
               let claim = ofOperators.Contains(snapshot.Metadata.Namespace) ? ParseClaim(annotation) : null
               where scope is null || scope == snapshot.Metadata.Namespace || scope == claim?.Namespace
               select claim is null ? new SnapshotRow(snapshot) : SnapshotRow.OfClaim(snapshot, claim, scope),
        ];
    }

    /// <summary>The snapshot of this name in the current namespace, or else the members of this group.</summary>
    public async Task<IReadOnlyList<SnapshotRow>> NamedAsync(string name, CancellationToken token)
    {
        IReadOnlyList<SnapshotRow> all = await ListAsync(cluster.Namespace, token);
        SnapshotRow[] same = [.. all.Where(row => row.Name == name || row.Snapshot.Metadata.Name == name)];
        SnapshotRow[] group = [.. all.Where(row => row.Snapshot.Spec.Group is { } g && (g == name || g == GroupName(name, row.Namespace)))];
        return same.Length == 1 ? same
            : same.Length > 1 ? throw new CommandException(
                ExitCode.Usage, $"'{name}' can mean {string.Join(" or ", same.Select(row => row.Key))}. Give its namespace and full name")
            : group.Length > 0 ? group
            : throw new CommandException(
                ExitCode.Usage, $"no snapshot '{name}' in namespace '{cluster.Namespace}'. See `{CalledAs.Command} snapshot list`");
    }

    public Task<ReplicatedVolumeSnapshot?> FindAsync(ObjectKey key, CancellationToken token) =>
        ExplainedAsync(async () => (await objects.FindAsync(key, token))?.Value);

    public Task<ReplicatedVolumeSnapshot> CreateAsync(ReplicatedVolumeSnapshot snapshot, CancellationToken token)
    {
        JsonNode document = JsonSerializer.SerializeToNode(snapshot, VolumeDocument.JsonOptions)!;
        return ExplainedAsync(async () => (await objects.CreateAsync(snapshot.Metadata.Namespace, document, token)).Value);
    }

    public Task DeleteAsync(SnapshotRow row, CancellationToken token) =>
        ExplainedAsync(() => objects.DeleteAsync(row.Key, row.Snapshot.Metadata.Uid, token));

    /// <summary>The patch contains the UID, so it never changes a recreated snapshot.</summary>
    public Task AnnotateAsync(SnapshotRow row, IEnumerable<KeyValuePair<string, string>> annotations, CancellationToken token)
    {
        JsonObject added = new(annotations.Select(pair => KeyValuePair.Create<string, JsonNode?>(pair.Key, pair.Value)));
        JsonObject metadata = new() { ["uid"] = row.Snapshot.Metadata.Uid, ["annotations"] = added };
        return ExplainedAsync(() => objects.MergePatchAsync(row.Key, new JsonObject { ["metadata"] = metadata }, subresource: null, token));
    }

    /// <summary>Polls a snapshot and prints its progress.</summary>
    /// <param name="isDone">Gets null once the snapshot is gone.</param>
    /// <param name="afterwards">Says what follows after a timeout.</param>
    public async Task<SnapshotStatus?> UntilAsync(
        SnapshotRow row, Func<SnapshotStatus?, bool> isDone, TimeSpan timeout, string afterwards, CancellationToken token)
    {
        ProgressLines lines = new(row.Name);
        OperatorLease lease = await OperatorLease.LookAsync(cluster, token);
        string text = "";
        for (long start = TimeProvider.System.GetTimestamp(); ; await Task.Delay(Poll, token))
        {
            try
            {
                ReplicatedVolumeSnapshot? now = await FindAsync(row.Key, token);
                SnapshotStatus? status = now is not null && now.Metadata.Uid == row.Snapshot.Metadata.Uid ? now.Status ?? new() : null;
                if (isDone(status))
                {
                    return status;
                }

                text = Describe(status ?? throw new CommandException(ExitCode.Failed, $"the snapshot {row.Name} was deleted meanwhile"));
                lines.Print(text);
            }
            catch (CommandException e) when (e.Code == ExitCode.NotRunning)
            {
                // The server may recover before the timeout.
                lines.Print(text = e.Message);
            }

            if (TimeProvider.System.GetElapsedTime(start) > timeout)
            {
                (bool? runs, string sentence) = await lease.EvaluateAsync(token);
                throw new CommandException(
                    runs == false ? ExitCode.NotRunning : ExitCode.TimedOut,
                    $"{row.Name}: no outcome within {new Duration(timeout)}: {(runs == false || text.Length == 0 ? sentence : text)}"
                    + $"{Environment.NewLine}{afterwards}");
            }
        }
    }

    private static string Describe(SnapshotStatus status) => status switch
    {
        { Phase: SnapshotPhase.Uploading, Backup: { Reason: { } reason } failed } => $"{reason}: {failed.Message}",
        { Phase: SnapshotPhase.Uploading, Backup: { } upload } =>
            "uploading, " + ProgressLines.Describe(upload.Percent, upload.BytesPerSecond, upload.Remaining?.Value),
        { Backup.Check: { Percent: { } percent } check } => $"checking, {ProgressLines.Describe(percent, 0, null)} {check.Reason}".TrimEnd(),
        _ => status.Message,
    };

    private Task<T> ExplainedAsync<T>(Func<Task<T>> call) => ClusterFault.ExplainedAsync(cluster, async () =>
    {
        try
        {
            return await call();
        }
        catch (ApiException e) when (e.Kind == ApiErrorKind.NotFound)
        {
            throw new CommandException(
                ExitCode.NotRunning,
                $"{e.Message}. If the CRD of {ReplicatedVolumeSnapshot.KindName} is missing, apply this release's CRDs");
        }
        catch (ApiException e) when (e.Kind is ApiErrorKind.AlreadyExists or ApiErrorKind.Invalid or ApiErrorKind.Conflict)
        {
            throw new CommandException(ExitCode.Usage, e.Message);
        }
    });
}
