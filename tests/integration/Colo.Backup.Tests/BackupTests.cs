using System.Text;
using Colo.Nbd.Client;
using Grpc.Core;
using static Colo.Backup.Tests.TestTarget;

namespace Colo.Backup.Tests;

public sealed class BackupTests : IAsyncDisposable
{
    private readonly TestTarget target = new();

    public ValueTask DisposeAsync() => target.DisposeAsync();

    [Fact]
    public async Task Restic_restores_an_incremental_backup_that_read_only_changes_and_growth_after_its_base_is_pruned()
    {
        await target.StartAsync("--prune-interval", "0s", "--sweep", "false");
        byte[] first = RandomBytes((20 * MiB) + 4096);
        Array.Clear(first, 2 * MiB, 3 * MiB);
        Array.Copy(first, 0, first, 8 * MiB, MiB);
        ComputedDisk full = ComputedDisk.Of(first);
        UploadBackupReply one = await target.UploadAsync(target.Agent.Serve(1, full));
        full.ReadBytes.ShouldBe(first.Length - (3 * MiB), "holes are not read");
        one.StoredBytes.ShouldBeInRange(16 * MiB, (16 * MiB) + (64 << 10), "equal blobs are stored once");
        (await target.RestoreAsync(one.Reference)).ShouldBe(first);

        byte[] second = [.. first, .. new byte[(4 * MiB) + 512]];
        RandomBytes(2, seed: 2).CopyTo(second, Blob - 1);
        Array.Clear(second, 10 * MiB, MiB);
        ComputedDisk changed = ComputedDisk.Of(second);
        UploadBackupReply two = await target.UploadAsync(target.Agent.Serve(2, changed, (1, [new(Blob - 1, 2), new(10 * MiB, MiB)])));
        changed.ReadBytes.ShouldBe(3 * Blob, "two changed blobs, and the former last one");
        (two.DoneBytes, two.TotalBytes).ShouldBe((3 * Blob, 3 * Blob));

        long before = target.Files("data").Sum(file => file.Length);
        await target.ForgetAsync(new() { Reference = one.Reference });
        target.Files("data").Sum(file => file.Length).ShouldBeLessThan(before - MiB);
        (await target.OpenAsync(one.Reference)).Failure.Reason.ShouldBe("NoSuchBackup");
        await target.ShouldHoldAsync(two.Reference, second);
    }

    [Fact]
    public async Task A_new_process_finds_a_backup_and_its_tags_only_with_the_right_password()
    {
        await target.StartAsync();
        UploadBackupRequest request = target.Agent.Serve(1, ComputedDisk.Of(new byte[MiB]));
        request.Tags = new() { ClaimNamespace = "shop", ClaimName = "a,b=\"ü\"", VolumeMode = "Block", SnapshotName = "nightly" };
        UploadBackupReply stored = await target.UploadAsync(request);
        request.Sources.Clear();

        await File.WriteAllTextAsync(target.PasswordFile, "wrong horse");
        await target.StartAsync();
        (await target.FailAsync(request)).Reason.ShouldBe("WrongPassword");
        (await target.OpenAsync(stored.Reference)).Failure.Reason.ShouldBe("WrongPassword");
        (await target.Api.ListAsync(new())).Skipped[Repository].Reason.ShouldBe("WrongPassword");

        await File.WriteAllTextAsync(target.PasswordFile, "correct horse");
        (await target.UploadAsync(request)).Reference.ShouldBe(stored.Reference);
        StoredBackup listed = (await target.Api.ListAsync(new())).Backups.ShouldHaveSingleItem();
        (listed.Reference, listed.Snapshot, listed.Tags).ShouldBe((stored.Reference, request.Snapshot, request.Tags));
    }

    [Fact]
    public async Task Malformed_requests_and_missing_targets_are_refused_before_anything_is_written()
    {
        await target.StartAsync();
        UploadBackupRequest request = target.Agent.Serve(1, ComputedDisk.Of(new byte[MiB]));
        foreach (string path in new[] { "", "../up", "/root", "a//b", "a/b/c/d", "Big", new('a', 136) })
        {
            (await Should.ThrowAsync<RpcException>(async () => await target.Api.UploadAsync(new(request) { Repository = path })))
                .StatusCode.ShouldBe(StatusCode.InvalidArgument, path);
        }

        UploadBackupRequest huge = new(request) { Repository = "huge" };
        huge.Snapshot.SizeBytes = 17L << 40;
        (await target.FailAsync(huge)).Reason.ShouldBe("VolumeTooLarge");

        UploadBackupRequest unknown = new(request) { Repository = "unknown" };
        unknown.Sources[0].Export = "ticket/unheard";
        BackupFailure refused = await target.FailAsync(unknown);
        refused.Reason.ShouldBe("SourceUnavailable");
        refused.Message.ShouldNotContain("unheard");

        // This fails unless it is empty.
        Directory.Delete(target.Folder);
        (await target.FailAsync(request)).Reason.ShouldBe("NoSuchBucket");
        Directory.Exists(target.Folder).ShouldBeFalse();
    }

    [Fact, Trait("Run", "rare")]
    public async Task Without_a_list_of_changes_everything_is_read_and_only_new_blobs_are_stored()
    {
        await target.StartAsync();
        byte[] first = RandomBytes(8 * MiB), second = [.. first];
        await target.UploadAsync(target.Agent.Serve(1, ComputedDisk.Of(first)));
        await target.ResticAsync("prune", "--max-unused", "0");
        second[MiB]++;
        UploadBackupReply two = await target.UploadAsync(target.Agent.Serve(2, ComputedDisk.Of(second)));
        two.DoneBytes.ShouldBe(second.Length);
        two.StoredBytes.ShouldBeInRange(Blob, Blob + 8192);

        // The agent has only the older of the two.
        byte[] third = [.. second];
        third[5 * MiB]++;
        UploadBackupReply three =
            await target.UploadAsync(target.Agent.Serve(3, ComputedDisk.Of(third), (1, [new(MiB, 1), new(5 * MiB, 1)])));
        three.DoneBytes.ShouldBe(2 * Blob);
        await target.ResticAsync("forget", "--keep-last", "1", "--prune", "--max-unused", "0");
        await target.ShouldHoldAsync(three.Reference, third);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_disk_with_more_blobs_than_one_pack_holds_is_restored()
    {
        // Each blob is distinct and compresses to a few bytes.
        const int Blobs = 9000;
        static void Read(long at, Memory<byte> to)
        {
            to.Span.Clear();
            BitConverter.TryWriteBytes(to.Span, at + 1);
        }

        await target.StartAsync();
        Eventually.Bound = TimeSpan.FromMinutes(5);
        UploadBackupReply stored = await target.UploadAsync(target.Agent.Serve(1, new ComputedDisk((long)Blobs * Blob, Read)));
        await target.ResticAsync("check");
        await using NbdClientDevice disk = await target.ConnectAsync(stored.Reference);
        byte[] mark = new byte[8];
        foreach (long position in new[] { 0, 1023, 1024, 4095, 4096, 8192, Blobs - 1 })
        {
            await disk.ReadExactlyAsync(position * Blob, mark);
            BitConverter.ToInt64(mark).ShouldBe((position * Blob) + 1);
        }
    }

    [Theory, Trait("Run", "rare")]
    [InlineData("utf-8", "pässword\r\n")]
    [InlineData("utf-8", "\ufeff pässword\u00a0\n\n")]
    [InlineData("utf-16", "\ufeffpässword\r\n")]
    [InlineData("utf-16BE", "\ufefftwo\nlines")]
    [InlineData("latin1", "pässword\n")]
    public async Task A_password_file_opens_a_repository_that_restic_has_created_with_it(string encoding, string text)
    {
        await File.WriteAllBytesAsync(target.PasswordFile, Encoding.GetEncoding(encoding).GetBytes(text));
        await target.ResticAsync("init");
        await target.StartAsync();
        UploadBackupReply stored = await target.UploadAsync(target.Agent.Serve(1, ComputedDisk.Of(RandomBytes(4096))));
        (await target.ResticAsync("list", "snapshots")).ShouldContain(stored.Reference.Split('/')[^1]);
    }

    [Fact, Trait("Run", "rare")]
    public async Task The_pages_of_a_list_hold_each_backup_once()
    {
        await target.StartAsync();
        List<string> stored = [];
        foreach (string space in new[] { "a", "a-b", "config", "data" })
        {
            for (int volume = 0; volume < 9; volume++)
            {
                UploadBackupRequest request = target.Agent.Serve(volume, ComputedDisk.Of(new byte[4096]));
                request.Repository = $"{space}/v{volume}";
                stored.Add((await target.UploadAsync(request)).Reference);
            }
        }

        List<ListBackupsReply> pages = [await target.Api.ListAsync(new())];
        while (pages[^1].NextPageToken.Length > 0)
        {
            pages.Add(await target.Api.ListAsync(new() { PageToken = pages[^1].NextPageToken }));
        }

        pages.Count.ShouldBeGreaterThan(1);
        pages.SelectMany(page => page.Backups).Select(backup => backup.Reference).ShouldBe(stored, ignoreOrder: true);
        (await target.Api.ListAsync(new() { Prefix = "a" })).Backups.Select(backup => backup.Reference).ShouldBe(stored[..9]);
    }

    [Fact, Trait("Run", "rare")]
    public async Task Forgetting_needs_no_restic_and_a_later_process_frees_the_space()
    {
        string metrics = $"127.0.0.1:{LoopbackPort.FindFree()}";
        await target.StartAsync("--restic", target.Temp.File("missing"), "--prune-interval", "0s", "--metrics-listen", metrics);
        UploadBackupRequest request = target.Agent.Serve(1, ComputedDisk.Of(RandomBytes(MiB)));
        await target.UploadAsync(request);
        await target.ForgetAsync(new() { Repository = Repository, SnapshotId = request.Snapshot.Id });
        (await target.Api.ListAsync(new())).Backups.ShouldBeEmpty();
        target.Files("data").ShouldNotBeEmpty();
        using HttpClient http = new(new SocketsHttpHandler { UseProxy = false });
        (await http.GetStringAsync($"http://{metrics}/metrics")).ShouldMatch("colo_backup_prune_failures_total [1-9]");
        (await http.GetStringAsync($"http://{metrics}/readyz")).ShouldBe("Healthy");

        await target.StartAsync("--prune-interval", "0s");
        await Eventually.TrueAsync(() => target.Files("forgotten").Length == 0, "the prune has run");
        target.Files("data").ShouldBeEmpty();
    }
}
