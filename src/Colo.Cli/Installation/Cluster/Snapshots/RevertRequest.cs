using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;

namespace Colo.Cli.Installation.Cluster;

/// <summary>The annotation colo.dev/revert, and the operator's answer.</summary>
internal static class RevertRequest
{
    /// <inheritdoc cref="ISnapshots.RevertAsync"/>
    public static async Task<BegunRevert> SubmitAsync(
        SnapshotClient client, IReadOnlyList<SnapshotRow> rows, Action<bool> mayHaveBegun, TimeSpan timeout, CancellationToken token)
    {
        ClusterConnection cluster = client.Cluster;
        if (rows.Count > 1 && rows.Count != rows[0].Snapshot.Spec.GroupSize)
        {
            throw new CommandException(ExitCode.Failed, "some snapshots of this group were deleted. Revert the others one by one");
        }

        ListedVolume[] before = await Task.WhenAll(rows.Select(row => row.RequireRevertibleAsync(cluster, token)));
        string request = RevertRules.Request(DateTimeOffset.UtcNow, isOfGroup: rows.Count > 1);
        try
        {
            await client.AnnotateAsync(rows[0], [new(ReplicatedVolumeSnapshot.RevertAnnotation, request)], token);
        }
        catch (CommandException e) when (e.InnerException is not ApiException { Kind: ApiErrorKind.Forbidden })
        {
            mayHaveBegun(true);
            throw;
        }

        mayHaveBegun(true);
        const string Expiry = "The request expires after a minute";
        RevertStatus answer =
            (await cluster.UntilAsync(rows[0], s => s?.LastRevert?.RequestedAt == request, timeout, Expiry, token)).Status.LastRevert!;
        mayHaveBegun(answer.Done);
        if (!answer.Done)
        {
            string sources = string.Join(", ", rows.Select(row => row.Source));
            throw new CommandException(ExitCode.Failed, $"{sources} {(rows.Count > 1 ? "are" : "is")} not reverted: {answer.Message}");
        }

        foreach (SnapshotRow row in rows.Where(row => row.Claim is not null))
        {
            await ShareOriginAsync(client, row, token);
        }

        return new(answer.Message, (row, cancel) => ReadAsync(before.First(volume => volume.Name == row.Snapshot.Spec.Volume), cancel));

        async Task<ReplicatedVolumeStatus?> ReadAsync(ListedVolume volume, CancellationToken cancel) =>
            await cluster.Volumes.StatusOfAsync(new(volume.Namespace, volume.Name), cancel) is { RecordFill: { } fill } status
            && fill.Round > (volume.Status.RecordFill?.Round ?? 0) && (fill.State == FillState.Complete || status.Fill is not null)
                ? status
                : null;
    }

    /// <summary>The operator's snapshot of the former content names no claim. It should be listed and restored like this one.</summary>
    private static async Task ShareOriginAsync(SnapshotClient client, SnapshotRow row, CancellationToken token)
    {
        Dictionary<string, string> origin = SnapshotClient.OriginAnnotations(row.Claim!, SnapshotOrigin.Of(row.Snapshot));
        foreach (SnapshotRow other in await client.ListAsync(row.Key.Namespace, token))
        {
            if (other.Claim is null && other.Annotation(ReplicatedVolumeSnapshot.SafetyAnnotation) is not null
                && other.Source == row.Snapshot.Spec.Volume)
            {
                await client.AnnotateAsync(other, origin, token);
            }
        }
    }
}
