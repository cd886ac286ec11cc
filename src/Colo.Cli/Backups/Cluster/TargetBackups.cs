using System.CommandLine;
using System.Text.Json.Nodes;
using Colo.Cli.Installation;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Output;
using Colo.Cli.Snapshots;
using Colo.Contracts;
using Colo.Kubernetes;

namespace Colo.Cli.Backups;

/// <summary>Reads a backup target through the operator, because only colo-backup has the bucket's keys and password.</summary>
/// <param name="home">The operator's namespace.</param>
/// <param name="scope">Null: all namespaces.</param>
internal sealed class TargetBackups(ClusterConnection cluster, string target, string home, string? scope, TimeSpan? timeout) : IBackups
{
    /// <summary>The operator reads every repository of a page before it answers.</summary>
    private static readonly TimeSpan PageTimeout = TimeSpan.FromMinutes(5);

    /// <summary>The operator must purge them within the time of a page.</summary>
    private const int PurgesPerRequest = 50;

    private readonly SnapshotClient client = new(cluster);

    public string Place => $"the target {target}";

    public static async Task<TargetBackups> OpenAsync(IInstallation installation, ParseResult parsed, CancellationToken token)
    {
        ClusterConnection cluster = (ClusterConnection)installation;
        string home = parsed.GetValue(NodeClient.OperatorNamespace)
            ?? ((await new NodeClient(cluster).ListAsync(name: null, token)).Select(node => node.Metadata.Namespace).Distinct().ToArray()
                is [var only]
                ? only
                : throw new CommandException(ExitCode.Usage, "there are several operators. Give --operator-namespace"));
        string? scope = parsed.GetValue(ClusterOptions.Namespace);
        return new(cluster, parsed.GetValue<string>(BackupOptions.Target)!, home, scope, parsed.GivenTimeout());
    }

    public async Task<CatalogEntry[]> ListAsync(CancellationToken token)
    {
        List<CatalogEntry> backups = [];
        string? after = null;
        do
        {
            CatalogPage page = await PageAsync(BackupCatalog.Request(target, after), token);
            backups.AddRange(page.Entries);
            page.Warnings.ToList().ForEach(warning => Console.Error.WriteLine(Printable.Of(warning)));
            after = page.Next;
        }
        while (after is not null);

        return [.. backups.Where(backup => scope is null || backup.UserNamespace() == scope).OrderBy(backup => backup.Time)];
    }

    public async Task<SnapshotRow> ImportAsync(CatalogEntry backup, CancellationToken token) => await cluster.UntilAsync(
        await EnsureAsync(backup, token), seen => seen?.Time is not null, timeout ?? WaitOptions.RequestTimeout, "Repeat this command",
        token);

    public Task<string> ReadDefinitionAsync(SnapshotRow imported, CancellationToken token) =>
        client.ReadDefinitionAsync(imported, timeout, token);

    public FillWatch Watch(SnapshotRow imported, ObjectKey volume) => FillWatch.Of(cluster, volume);

    public ValueTask DisposeAsync() => ValueTask.CompletedTask;

    /// <summary>The name follows from the backup, so that a repeated import finds its object.</summary>
    public async Task<SnapshotRow> EnsureAsync(CatalogEntry backup, CancellationToken token)
    {
        if (backup.DeletedAt is { } deleted)
        {
            await Console.Error.WriteLineAsync($"the backup {backup.ShortId()} was deleted at {deleted:u}. The import takes that back");
        }

        VolumeClaim? claim = SnapshotClient.ParseClaim(backup.Claim);
        string dated = SnapshotNames.Dated(claim?.Name ?? backup.Volume ?? "backup", backup.Time);
        foreach (string name in (string[])[dated, $"{dated}-{backup.ShortId()}"])
        {
            ObjectMetadata metadata = new()
            {
                Name = SnapshotClient.ObjectName(name, claim),
                Namespace = claim is null ? backup.UserNamespace() : home,
                Annotations = claim is null ? null
                    : SnapshotClient.OriginAnnotations(claim, SnapshotOrigin.Of(backup), backup.SnapshotName()),
            };
            SnapshotSpec spec = new() { BackupTarget = target, Backup = backup.Reference, Vm = backup.Vm };
            ReplicatedVolumeSnapshot snapshot = await client.FindAsync(new(metadata.Namespace, metadata.Name), token)
                ?? await client.CreateAsync(new() { Metadata = metadata, Spec = spec }, token);
            if (snapshot.Spec.Backup == backup.Reference && snapshot.Spec.BackupTarget == target)
            {
                return claim is null ? new(snapshot) : SnapshotRow.OfClaim(snapshot, claim, scope: null);
            }
        }

        throw new CommandException(ExitCode.Failed, $"another snapshot is named {dated}");
    }

    public async Task PurgeAsync(CatalogEntry[] backups, CancellationToken token)
    {
        int left = backups.Length;
        foreach (CatalogEntry[] some in backups.Chunk(PurgesPerRequest))
        {
            JsonObject request = BackupCatalog.PurgeRequest(target, some.Select(backup => backup.Reference));
            foreach (CatalogEntry purged in (await PageAsync(request, token)).Entries)
            {
                Console.WriteLine(Printable.Of($"backup {purged.ShortId()} of {purged.Claim ?? purged.Volume} is purged"));
                left--;
            }
        }

        await (backups.Length == 0 ? Console.Error.WriteLineAsync("no deleted backups") : Task.CompletedTask);
        if (left > 0)
        {
            throw new CommandException(ExitCode.Failed, $"{left} of {backups.Length} backups were imported or removed meanwhile");
        }
    }

    private async Task<CatalogPage> PageAsync(JsonObject request, CancellationToken token)
    {
        TimeSpan limit = timeout ?? PageTimeout;
        ClusterObjects maps = new(cluster, "", "configmaps", "ConfigMap");
        IController controller = await cluster.LookAtControllerAsync(token);
        Resource<JsonObject> created = await maps.EnsureAsync(new(home, ""), request, token);
        string? answer = await cluster.UntilAsync(
            async () => (string?)(await maps.FindAsync(created.Key, token))?.Value["binaryData"]?[BackupCatalog.AnswerKey], limit, token);
        await maps.DeleteAsync(created, token);
        CatalogPage page = BackupCatalog.Decode(Convert.FromBase64String(answer ?? throw await controller.TimedOutAsync(
            sentence => $"no list within {new Duration(limit)}. {sentence}. It answers only if its chart has backup targets", token)));
        return page.Error is null ? page : throw new CommandException(ExitCode.Failed, page.Error);
    }
}
