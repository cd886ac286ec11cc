using Colo.Testing.Local;
using static Colo.Backup.Tests.TestTarget;

namespace Colo.Backup.Tests;

public sealed class DeletionTests : IAsyncDisposable
{
    private readonly TestTarget target = new();
    private readonly byte[] content = RandomBytes(MiB);

    public ValueTask DisposeAsync() => target.DisposeAsync();

    [Fact]
    public async Task A_deleted_backup_is_listed_counted_and_restored_for_seven_days_and_a_kept_one_for_good()
    {
        await target.StartAsync();
        string deleted = await UploadAndDeleteAsync(1), kept = await UploadAndDeleteAsync(2);
        await target.Api.CheckAsync(new() { Repository = Repository, Backup = kept.Split('/')[^1], Keeps = true });
        await target.CheckAsync(deleted);

        await SweepAsync(afterDays: 6, deletedBackups: 1);

        StoredBackup[] listed = [.. (await target.Api.ListAsync(new())).Backups];
        listed.Select(backup => (backup.Reference, backup.PurgeAt - backup.DeletedAt))
            .ShouldBe([(deleted, TimeSpan.FromDays(7)), (kept, null)], ignoreOrder: true);
        await target.ShouldHoldAsync(deleted, content);

        target.SkipDay();
        await target.StartAsync();
        await Eventually.TrueAsync(() => target.Files("deleted").Length == 0, "the sweep has run");
        (await target.Api.ListAsync(new())).Backups.ShouldHaveSingleItem().Reference.ShouldBe(kept);
        target.Files("forgotten").ShouldHaveSingleItem();
    }

    [Fact]
    public async Task Without_a_time_to_purge_a_deleted_backup_stays()
    {
        await target.StartAsync();
        await UploadAndDeleteAsync(1);

        await SweepAsync(afterDays: 400, deletedBackups: 1, "--purge-after", "0s");

        StoredBackup listed = (await target.Api.ListAsync(new())).Backups.ShouldHaveSingleItem();
        listed.DeletedAt.ShouldNotBeNull();
        listed.PurgeAt.ShouldBeNull();
    }

    [Fact]
    public async Task Another_namespace_cannot_delete_a_backup()
    {
        await target.StartAsync();

        await UploadAndDeleteAsync(1, asker: "other");

        (await target.Api.ListAsync(new())).Backups.ShouldHaveSingleItem().DeletedAt.ShouldBeNull();
    }

    private async Task<string> UploadAndDeleteAsync(int snapshot, string asker = "team")
    {
        UploadBackupRequest upload = target.Agent.Serve(snapshot, ComputedDisk.Of(content));
        upload.Tags = new() { Namespace = "team", ClaimNamespace = "shop" };
        ForgetBackupRequest request = new() { Reference = (await target.UploadAsync(upload)).Reference, Namespace = asker };
        await Eventually.TrueAsync(async () => (await target.Api.MarkDeletedAsync(request)).Done, "deleted");
        return request.Reference;
    }

    /// <summary>A new process sweeps first, and then shows its count.</summary>
    private async Task SweepAsync(int afterDays, int deletedBackups, params string[] more)
    {
        await target.StopAsync();
        for (int day = 0; day < afterDays; day++)
        {
            target.SkipDay();
        }

        string metrics = $"127.0.0.1:{LoopbackPort.FindFree()}";
        string line = $$"""colo_backup_deleted_backups{namespace="shop"} {{deletedBackups}}""";
        await target.StartAsync(["--metrics-listen", metrics, .. more]);
        using HttpClient http = new(new SocketsHttpHandler { UseProxy = false });
        await Eventually.TrueAsync(async () => (await http.GetStringAsync($"http://{metrics}/metrics")).Split('\n').Contains(line), line);
    }
}
