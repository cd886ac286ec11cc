using System.CommandLine;
using System.Globalization;
using Colo.Cli.Installation;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Output;
using Colo.Contracts;
using Colo.Kubernetes;

namespace Colo.Cli.Snapshots;

internal static class RevertCommand
{
    private const string SafetyAnnotation = "colo.dev/before-revert";

    public static Command Create()
    {
        Command command = new("revert", "Return a volume without users to a snapshot. A new snapshot keeps its present content")
        {
            SnapshotOptions.Snapshot,
        };
        command.SetAction(RunAsync);
        return command.OnCluster();
    }

    private static async Task RunAsync(ParseResult parsed, CancellationToken token)
    {
        using ClusterConnection cluster = parsed.Connect(WaitOptions.ReadTimeout);
        SnapshotClient client = new(cluster);
        await RevertAsync(parsed, client, await client.NamedAsync(parsed.GetValue(SnapshotOptions.Snapshot)!, token), _ => { }, token);
    }

    /// <param name="mayHaveBegun">Gets true once the request may be stored, and false if the operator refuses it.</param>
    public static async Task RevertAsync(
        ParseResult parsed, SnapshotClient client, IReadOnlyList<SnapshotRow> rows, Action<bool> mayHaveBegun, CancellationToken token)
    {
        VolumeClient volumes = new(client.Cluster);
        if (rows.Count > 1 && rows.Count != rows[0].Snapshot.Spec.GroupSize)
        {
            throw new CommandException(ExitCode.Failed, "some snapshots of this group were deleted. Revert the others one by one");
        }

        ListedVolume[] before = await Task.WhenAll(rows.Select(row => RequireRevertibleAsync(volumes, row, token)));
        string request = DateTime.UtcNow.ToString("yyyy-MM-ddTHH:mm:ss.fffZ", CultureInfo.InvariantCulture)
            + (rows.Count > 1 ? ReplicatedVolumeSnapshot.RevertGroupSuffix : "");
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
            (await client.UntilAsync(rows[0], s => s?.LastRevert?.RequestedAt == request, parsed.TimeoutOfRequest(), Expiry, token))!
                .LastRevert!;
        mayHaveBegun(answer.Done);
        string sources = string.Join(", ", rows.Select(row => row.Source));
        Console.WriteLine(answer.Done
            ? Printable.Of($"{sources}: {answer.Message}")
            : throw new CommandException(ExitCode.Failed, $"{sources} {(rows.Count > 1 ? "are" : "is")} not reverted: {answer.Message}"));
        foreach (SnapshotRow row in rows.Where(row => row.Claim is not null))
        {
            await ShareOriginAsync(client, row, token);
        }

        await FillWatch.UntilAllReadyAsync([.. rows.Zip(before, Watch)], parsed.TimeoutOfCopy(), token);
        foreach (SnapshotRow row in rows)
        {
            Console.WriteLine($"{row.Source} is reverted to {row.Name}");
        }

        FillWatch Watch(SnapshotRow row, ListedVolume volume) => new(row.Source, async cancel =>
            await volumes.TryReadStatusAsync(volume.Namespace, volume.Name, cancel) is { RecordFill: { } fill } status
            && fill.Round > (volume.Status.RecordFill?.Round ?? 0) && (fill.State == FillState.Complete || status.Fill is not null)
                ? status
                : null);
    }

    /// <summary>The operator's snapshot of the former content names no claim. It should be listed and restored like this one.</summary>
    private static async Task ShareOriginAsync(SnapshotClient client, SnapshotRow row, CancellationToken token)
    {
        Dictionary<string, string> origin = SnapshotClient.OriginAnnotations(row.Claim!, SnapshotOrigin.Of(row.Snapshot));
        foreach (SnapshotRow other in await client.ListAsync(row.Key.Namespace, token))
        {
            if (other.Claim is null && other.Annotation(SafetyAnnotation) is not null && other.Source == row.Snapshot.Spec.Volume)
            {
                await client.AnnotateAsync(other, origin, token);
            }
        }
    }

    public static async Task<ListedVolume> RequireRevertibleAsync(VolumeClient volumes, SnapshotRow row, CancellationToken token)
    {
        ListedVolume? volume = row.Snapshot.Spec.Volume is { } name ? await volumes.FindAsync(row.Key.Namespace, name, token) : null;
        string restore = $"Use `{CalledAs.Command} snapshot restore`";
        string? obstacle = volume?.Volume is not { Metadata.DeletionTimestamp: null } ? $"its volume does not exist. {restore}"
            : row.IsBorrowed ? $"its volume belongs to another namespace. {restore}"
            : volume.Status.Consumers is [var user, ..] ? $"the volume is in use on {user.Node}. Stop its pod or VM first"
            : row is { Phase: SnapshotPhase.Pending or SnapshotPhase.Deleting } ? $"it is {row.Phase}. {row.Status.Message}"
            : row.Status.Nodes.Count == 0 ? $"no node holds it. {restore}"
            : row.Status.Conditions.FirstOrDefault(condition => condition.Reason == "CopyMissing")?.Message;
        return obstacle is null ? volume! : throw new CommandException(ExitCode.Failed, $"cannot revert to {row.Name}: {obstacle}");
    }
}
