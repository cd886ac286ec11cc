using Colo.Nbd.Client;
using static Colo.Backup.Tests.TestTarget;

namespace Colo.Backup.Tests;

public sealed class FaultTests : IAsyncDisposable
{
    private readonly TestTarget target = new();
    private readonly TaskCompletionSource<BlockStatus> release = new(TaskCreationOptions.RunContinuationsAsynchronously);

    public ValueTask DisposeAsync()
    {
        release.TrySetResult(BlockStatus.Ok);
        return target.DisposeAsync();
    }

    [Fact]
    public async Task A_damaged_pack_is_a_read_error_and_the_next_backup_replaces_a_missing_one()
    {
        await target.StartAsync();
        byte[] bytes = RandomBytes(8 * MiB), read = new byte[MiB];
        string reference = (await target.UploadAsync(target.Agent.Serve(1, ComputedDisk.Of(bytes)))).Reference;
        FileInfo pack = target.Files("data")[0];
        Flip(pack, 6 * MiB);
        await using (NbdClientDevice disk = await target.ConnectAsync(reference))
        {
            await disk.ReadExactlyAsync(0, read);
            read.ShouldBe(bytes[..MiB]);
            (await disk.ReadAsync(5 * MiB, read)).ShouldBe(BlockStatus.IoError);
        }

        BackupFailure failure = (await target.OpenAsync(reference)).Failure;
        failure.Reason.ShouldBe("DamagedRepository");
        failure.Message.ShouldContain(pack.Name);

        pack.Delete();
        await target.StartAsync();
        (await target.OpenAsync(reference)).Failure.Message.ShouldContain("has lost 8Mi");
        string next = (await target.UploadAsync(target.Agent.Serve(2, ComputedDisk.Of(bytes), (1, [])))).Reference;
        (await target.RestoreAsync(next)).ShouldBe(bytes);
    }

    [Fact, Trait("Run", "rare")]
    public async Task An_upload_whose_lock_was_removed_for_a_prune_starts_again()
    {
        await target.StartAsync();
        byte[] first = RandomBytes(4 * MiB), second = [.. first];
        string former = (await target.UploadAsync(target.Agent.Serve(1, ComputedDisk.Of(first)))).Reference;
        second[0]++;
        UploadBackupRequest request = target.Agent.Serve(2, HeldFrom(0, second), (1, [new(0, 1)]));
        await target.UploadAsync(request, reply => reply.TotalBytes > 0);
        (await target.TryResticAsync("prune")).Error.ShouldContain("already locked");

        await target.ForgetAsync(new() { Reference = former });
        await Eventually.TrueAsync(
            async () => await target.TryResticAsync("unlock", "--remove-all") is { ExitCode: 0 }
                && await target.TryResticAsync("prune") is { ExitCode: 0 },
            "restic has pruned");
        target.Files("data").ShouldBeEmpty();
        release.SetResult(BlockStatus.Ok);

        UploadBackupReply repeated = await target.UploadAsync(request);
        repeated.DoneBytes.ShouldBe(second.Length);
        await target.ShouldHoldAsync(repeated.Reference, second);
    }

    [Fact, Trait("Run", "rare")]
    public async Task An_upload_outlasts_the_renewal_of_its_lock()
    {
        await target.StartAsync();
        UploadBackupRequest request = target.Agent.Serve(1, HeldFrom(0, RandomBytes(MiB)));
        await target.UploadAsync(request, reply => reply.TotalBytes > 0);
        string first = target.Files("locks")[0].Name;
        await Eventually.TrueAsync(() => target.Files("locks") is [FileInfo only] && only.Name != first, "the lock is renewed");
        release.SetResult(BlockStatus.Ok);
        (await target.UploadAsync(request, reply => reply.Failure is not null || reply.Reference.Length > 0)).Failure.ShouldBeNull();
        target.Files("locks").ShouldBeEmpty();
    }

    [Fact, Trait("Run", "rare")]
    public async Task An_upload_waits_for_an_exclusive_lock_even_if_it_cannot_see_the_holder()
    {
        await target.StartAsync();
        await target.UploadAsync(target.Agent.Serve(1, ComputedDisk.Of(RandomBytes(MiB))));
        UploadBackupRequest request = target.Agent.Serve(2, ComputedDisk.Of(RandomBytes(MiB, seed: 2)));

        // `key passwd` holds the lock while it waits for the new password in the pipe.
        string pipe = target.Temp.File("pipe");
        (await Tool.RunAsync("mkfifo", pipe)).EnsureSuccess();
        await using (RunningTool.Start(
            await InstallAsync("restic"),
            ["--no-cache", "--password-file", target.PasswordFile, "key", "passwd", "--new-password-file", pipe],
            target.ResticEnvironment))
        {
            await Eventually.TrueAsync(() => target.Files("locks").Length > 0, "restic has locked");
            (await target.FailAsync(request)).Reason.ShouldBe("RepositoryLocked");
        }

        await target.StartAsync();
        (await target.FailAsync(request)).Reason.ShouldBe("RepositoryLocked");
        await target.ResticAsync("unlock");
        await target.UploadAsync(request);
        target.Files("locks").ShouldBeEmpty();
    }

    [Fact]
    public async Task A_damaged_lock_blocks_uploads_only_until_it_is_old()
    {
        await target.StartAsync();
        await target.UploadAsync(target.Agent.Serve(1, ComputedDisk.Of(RandomBytes(MiB))));
        string garbage = Path.Combine(target.Folder, Repository, "locks", new string('a', 64));
        await File.WriteAllBytesAsync(garbage, RandomBytes(200));
        UploadBackupRequest request = target.Agent.Serve(2, ComputedDisk.Of(RandomBytes(MiB, seed: 2)));
        (await target.FailAsync(request)).Reason.ShouldBe("RepositoryLocked");

        File.SetLastWriteTimeUtc(garbage, DateTime.UtcNow - TimeSpan.FromHours(1));

        await target.UploadAsync(request);
        target.Files("locks").ShouldBeEmpty();
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_restore_continues_when_a_prune_moves_its_blobs()
    {
        await target.StartAsync();
        byte[] first = RandomBytes(8 * MiB), second = [.. first[..(4 * MiB)], .. RandomBytes(4 * MiB, seed: 2)];
        await target.UploadAsync(target.Agent.Serve(1, ComputedDisk.Of(first)));
        string reference = (await target.UploadAsync(target.Agent.Serve(2, ComputedDisk.Of(second)))).Reference;
        await target.OpenAsync(reference);
        FileInfo pack = target.Files("data")[0];
        await target.ResticAsync("forget", "--keep-last", "1", "--prune", "--max-unused", "0");
        File.Exists(pack.FullName).ShouldBeFalse();
        (await target.RestoreAsync(reference)).ShouldBe(second);
    }

    [Fact, Trait("Run", "rare")]
    public async Task An_upload_continues_from_the_other_copy_when_its_agent_dies()
    {
        await target.StartAsync();
        byte[] bytes = RandomBytes(24 * MiB);
        ComputedDisk other = ComputedDisk.Of(bytes), failing = HeldFrom(16 * MiB, bytes);
        UploadBackupRequest both = target.Agent.Serve(1, other);
        await using (SnapshotServer dying = new())
        {
            both.Sources.Insert(0, dying.Serve(1, failing).Sources[0]);
            UploadBackupReply half = await target.UploadAsync(both, reply => reply.DoneBytes == 16 * MiB);
            half.BytesPerSecond.ShouldBePositive();
            await target.UploadAsync(both, reply => reply.RemainingMilliseconds > 0);
            release.SetResult(BlockStatus.Shutdown);
        }

        await target.ShouldHoldAsync((await target.UploadAsync(both)).Reference, bytes);
        other.ReadBytes.ShouldBe(8 * MiB);
    }

    [Theory, Trait("Run", "rare")]
    [InlineData(true)]
    [InlineData(false)]
    public async Task An_interrupted_upload_leaves_no_backup_and_resumes_from_its_packs(bool cancels)
    {
        await target.StartAsync();
        byte[] bytes = RandomBytes(40 * MiB);
        UploadBackupRequest request = target.Agent.Serve(1, HeldFrom(34 * MiB, bytes));
        await target.UploadAsync(request, reply => reply.StoredBytes >= 32 * MiB);
        if (cancels)
        {
            await target.Api.CancelAsync(new() { Repository = Repository, SnapshotId = request.Snapshot.Id });
        }
        else
        {
            await target.StartAsync();
        }

        target.Files("snapshots").ShouldBeEmpty();
        target.Files("locks").ShouldBeEmpty();
        release.SetResult(BlockStatus.Ok);
        UploadBackupReply stored = await target.UploadAsync(request);
        stored.StoredBytes.ShouldBeLessThan(9 * MiB);
        await target.ShouldHoldAsync(stored.Reference, bytes);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_long_upload_lists_its_packs_before_it_ends_so_that_a_kill_loses_little()
    {
        await target.StartAsync();
        byte[] bytes = RandomBytes(70 * MiB);
        TaskCompletionSource<BlockStatus> begin = new(TaskCreationOptions.RunContinuationsAsynchronously);
        ComputedDisk disk = ComputedDisk.Of(bytes);
        disk.BeforeRead = at => at < 68 * MiB ? begin.Task : release.Task;
        UploadBackupRequest request = target.Agent.Serve(1, disk);
        await target.UploadAsync(request, reply => reply.TotalBytes > 0);
        target.Skip(TimeSpan.FromMinutes(1));
        begin.SetResult(BlockStatus.Ok);
        await target.UploadAsync(request, reply => reply.DoneBytes == 68 * MiB);
        target.Files("index").ShouldHaveSingleItem();

        release.SetResult(BlockStatus.Ok);
        await target.ShouldHoldAsync((await target.UploadAsync(request)).Reference, bytes);
    }

    /// <summary>Reads from this offset on wait for <see cref="release"/>.</summary>
    private ComputedDisk HeldFrom(long offsetBytes, byte[] bytes)
    {
        ComputedDisk disk = ComputedDisk.Of(bytes);
        disk.BeforeRead = at => at >= offsetBytes ? release.Task : Task.FromResult(BlockStatus.Ok);
        return disk;
    }
}
