using Colo.Testing.Disks;
using Colo.Testing.Local;
using Grpc.Core;
using Grpc.Net.Client;
using static Colo.Backup.Tests.TestTarget;

namespace Colo.Backup.Tests;

/// <summary>The faults of a mount. All tests of this project without a bucket use a directory too.</summary>
public sealed class FilesystemTargetTests : IAsyncDisposable
{
    private const string Fuse = "-i -t fuse -o fd=3,rootmode=40000,user_id=0,group_id=0 nas";

    private static readonly string[] Marked = ["--directory-marked", "true"];

    private readonly TestTarget target = new();
    private readonly byte[] bytes = RandomBytes(2 * MiB);
    private readonly TaskCompletionSource<BlockStatus> release = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly Stack<string> mounts = [];
    private FaultyDisk? disk;
    private RunningTool? silentServer;

    private string Away => target.Temp.File("away");

    public async ValueTask DisposeAsync()
    {
        release.TrySetResult(BlockStatus.Ok);
        disk?.Heal();
        await (silentServer?.DisposeAsync() ?? ValueTask.CompletedTask);
        await target.StopAsync();
        foreach (string mount in mounts)
        {
            await Tool.RunAsync("umount", "--lazy", mount);
        }

        await (disk?.DisposeAsync() ?? ValueTask.CompletedTask);
        await target.DisposeAsync();
    }

    [Fact]
    public async Task The_folder_of_a_missing_mount_is_neither_written_nor_read_as_empty_even_by_a_new_process()
    {
        Mark();
        await target.StartAsync(Marked);
        string reference = (await target.UploadAsync(target.Agent.Serve(1, ComputedDisk.Of(bytes)))).Reference;
        UploadBackupRequest next = target.Agent.Serve(2, ComputedDisk.Of(bytes));
        Unmount();

        await ShouldRefuseAsync();
        await target.StartAsync(Marked);
        await ShouldRefuseAsync();

        Remount();
        await target.UploadAsync(next);
        await target.ShouldHoldAsync(reference, bytes);

        async Task ShouldRefuseAsync()
        {
            BackupFailure failure = await target.FailAsync(next);
            failure.Reason.ShouldBe("NotMounted");
            failure.Message.ShouldContain($"{target.Folder}/colo-target is missing");
            (await target.Api.ListAsync(new())).Failure.ShouldBe(failure);
            (await target.OpenAsync(reference)).Failure.ShouldBe(failure);
            ForgetBackupRequest forget = new() { Reference = reference };
            ForgetBackupReply forgotten = new();
            await Eventually.TrueAsync(
                async () => (forgotten = await target.Api.ForgetAsync(forget)) is not { Done: false, Failure: null }, "an answer");
            forgotten.Failure.ShouldBe(failure);
            Directory.GetFileSystemEntries(target.Folder).ShouldBeEmpty();
        }
    }

    [Fact]
    public async Task An_upload_does_not_continue_in_a_directory_that_has_replaced_its_target()
    {
        await target.StartAsync();
        UploadBackupRequest request = await StartHeldUploadAsync();
        Unmount();
        release.SetResult(BlockStatus.Ok);

        BackupFailure failure = await target.FailAsync(request);

        failure.Reason.ShouldBe("NotMounted");
        failure.Message.ShouldStartWith($"{target.Folder} was unmounted or replaced");
        Remount();
        (await target.RestoreAsync((await target.UploadAsync(request)).Reference)).ShouldBe(bytes);
    }

    [Fact(NeedsRoot = true)]
    public async Task A_mount_without_its_server_is_reported_as_stale()
    {
        // The connection ends with the shell.
        await MountAsync(target.Folder, $"{Fuse} 3<>/dev/fuse");
        await target.StartAsync(Marked);

        BackupFailure failure = (await target.Api.ListAsync(new())).Failure;

        failure.Reason.ShouldBe("NotMounted");
        failure.Message.ShouldStartWith($"the mount is stale ({target.Folder}: ");
    }

    [Fact(NeedsRoot = true)]
    public async Task A_pack_whose_write_has_hung_does_not_count_and_the_upload_continues_when_the_filesystem_answers()
    {
        disk = await FaultyDisk.CreateAsync(target.Temp.File("nas"), "colo-test", canFail: true);
        Directory.Delete(target.Folder);
        Directory.CreateSymbolicLink(target.Folder, disk.Directory);
        await target.StartAsync("--directory-timeout", "2s");
        UploadBackupRequest request = await StartHeldUploadAsync();
        disk.HangAtFileNamed("");
        release.SetResult(BlockStatus.Ok);

        BackupFailure failure = await target.FailAsync(request);

        failure.Reason.ShouldBe("StoreUnavailable");
        failure.Message.ShouldContain("has not answered for 2s");
        await target.Api.CancelAsync(new() { Repository = Repository, SnapshotId = request.Snapshot.Id });
        disk.Heal();
        await Eventually.TrueAsync(async () => (await target.Api.ListAsync(new())).Failure is null, "the late call has returned");
        target.Files("data").ShouldBeEmpty();
        Directory.GetFiles(disk.Below, "*-tmp-*", SearchOption.AllDirectories).ShouldBeEmpty();
        await target.ShouldHoldAsync((await target.UploadAsync(request)).Reference, bytes);
    }

    [Fact(NeedsRoot = true)]
    public async Task Calls_to_a_filesystem_that_hangs_all_end_and_leave_at_most_sixteen_threads()
    {
        await using RunningTool program = RunningTool.Start(
            Built.Program("Colo.Backup", "colo-backup"),
            [
                .. target.Arguments, "--directory-timeout=1s", "--password-file", target.PasswordFile,
                "--grpc-listen", "unix:" + target.Temp.File("grpc"), "--nbd-listen", "unix:" + target.Temp.File("nbd"),
            ]);
        await Eventually.TrueAsync(() => File.Exists(target.Temp.File("grpc")), "colo-backup listens");
        using GrpcChannel channel = SnapshotServer.Connect(target.Temp.File("grpc"));
        BackupService.BackupServiceClient api = new(channel);
        (await api.ListAsync(new(), new CallOptions().WithWaitForReady())).Failure.ShouldBeNull();
        await HangAsync();

        for (int round = 0; round < 3; round++)
        {
            (await Task.WhenAll(Enumerable.Range(0, 40).Select(_ => api.ListAsync(new()).ResponseAsync)))
                .ShouldAllBe(reply => reply.Failure.Reason == "StoreUnavailable");
        }

        (await Tool.BashAsync($"cat /proc/{program.Pid}/task/*/comm")).Output.Split('\n').Count(name => name == "file")
            .ShouldBeInRange(1, 16);
    }

    [Fact(NeedsRoot = true), Trait("Run", "rare")]
    public async Task An_upload_that_waits_for_a_prune_reports_that_the_filesystem_hangs()
    {
        string restic = target.Temp.File("restic");
        await File.WriteAllTextAsync(restic, $"#!/bin/sh\ncd /\ntouch {restic}.runs\nexec sleep 600\n");
        File.SetUnixFileMode(restic, UnixFileMode.UserRead | UnixFileMode.UserExecute);
        await target.StartAsync("--directory-timeout", "2s", "--prune-interval", "0s", "--restic", restic);
        string reference = (await target.UploadAsync(target.Agent.Serve(1, ComputedDisk.Of(bytes)))).Reference;
        await target.Api.ForgetAsync(new() { Reference = reference });
        await Eventually.TrueAsync(() => File.Exists(restic + ".runs"), "the prune runs");
        UploadBackupRequest request = target.Agent.Serve(2, ComputedDisk.Of(bytes));
        (await target.Api.UploadAsync(request)).Reference.ShouldBeEmpty();

        await HangAsync();

        (await target.FailAsync(request)).Message.ShouldContain("has not answered");
    }

    [Fact(NeedsRoot = true)]
    public async Task A_full_filesystem_keeps_the_room_that_a_prune_needs_to_free_it()
    {
        await MountAsync(target.Folder, "-t tmpfs -o size=20m full");
        await target.StartAsync("--prune-interval", "0s", "--sweep", "false");
        byte[] first = RandomBytes(12 * MiB), kept = first[..(4 * MiB)];
        string partlyUsed = (await target.UploadAsync(target.Agent.Serve(1, ComputedDisk.Of(first)))).Reference;
        string reference = (await target.UploadAsync(target.Agent.Serve(2, ComputedDisk.Of(kept)))).Reference;
        string unused = (await target.UploadAsync(target.Agent.Serve(3, ComputedDisk.Of(RandomBytes(6 * MiB, seed: 2))))).Reference;

        BackupFailure failure = await target.FailAsync(target.Agent.Serve(4, ComputedDisk.Of(RandomBytes(MiB + Blob, seed: 4))));

        failure.Reason.ShouldBe("StoreFull");
        failure.Message.ShouldContain("the last 1 MiB are kept for prunes");

        // The 4 MiB that are still used have no room to move yet.
        await target.ForgetAsync(new() { Reference = partlyUsed });
        target.Files("forgotten").ShouldBeEmpty("the prune has succeeded");
        await target.ForgetAsync(new() { Reference = unused });
        await target.UploadAsync(target.Agent.Serve(5, ComputedDisk.Of(RandomBytes(6 * MiB, seed: 3))));
        await target.ShouldHoldAsync(reference, kept);
    }

    [Fact(NeedsRoot = true)]
    public async Task A_second_site_lists_checks_and_restores_new_backups_from_a_read_only_mount()
    {
        Mark();
        await target.StartAsync(Marked);
        await using TestTarget standby = new();
        string readOnly = Directory.CreateDirectory(Away).FullName;
        await MountAsync(readOnly, $"--bind -o ro {target.Folder}");
        standby.Arguments = ["--directory", readOnly, "--sweep", "false", .. Marked];
        await standby.StartAsync();
        (await standby.Api.ListAsync(new())).ShouldBe(new ListBackupsReply());

        string reference = (await target.UploadAsync(target.Agent.Serve(1, ComputedDisk.Of(bytes)))).Reference;

        (await standby.Api.ListAsync(new())).Backups.ShouldHaveSingleItem().Reference.ShouldBe(reference);
        (await standby.RestoreAsync(reference)).ShouldBe(bytes);
        (await standby.CheckAsync(reference)).Failure.ShouldBeNull();
        BackupFailure failure = await standby.FailAsync(standby.Agent.Serve(2, ComputedDisk.Of(bytes)));
        failure.Reason.ShouldBe("AccessDenied");
        failure.Message.ShouldMatch($"^Read-only file system.*{readOnly}/{Repository}/.*with write access$");
    }

    [Fact]
    public async Task Old_temporary_files_stay_for_a_reader_and_go_with_the_next_backup()
    {
        await target.StartAsync();
        string reference = (await target.UploadAsync(target.Agent.Serve(1, ComputedDisk.Of(bytes)))).Reference;
        string pack = target.Files("data")[0].FullName, index = target.Files("index")[0].FullName;
        string[] old = [$"{pack}-tmp-{Guid.NewGuid():N}", $"{index}-tmp-1234567"];
        string running = $"{pack}-tmp-{Guid.NewGuid():N}";
        Array.ForEach([.. old, running], path => File.WriteAllText(path, "half"));
        Array.ForEach(old, path => File.SetLastWriteTimeUtc(path, DateTime.UtcNow.AddHours(-2)));
        await target.StartAsync("--sweep", "false");

        (await target.CheckAsync(reference)).Failure.ShouldBeNull();
        old.ShouldAllBe(path => File.Exists(path));
        await target.UploadAsync(target.Agent.Serve(2, ComputedDisk.Of(bytes)));

        Directory.GetFiles(target.Folder, "*-tmp-*", SearchOption.AllDirectories).ShouldBe([running]);
    }

    [Fact]
    public async Task A_pack_in_the_recycle_bin_of_a_NAS_is_missing_and_the_next_backup_replaces_it()
    {
        await target.StartAsync();
        await target.UploadAsync(target.Agent.Serve(1, ComputedDisk.Of(bytes)));
        FileInfo pack = target.Files("data")[0];
        pack.MoveTo(Path.Combine(pack.Directory!.CreateSubdirectory("#recycle").FullName, pack.Name));
        await target.StartAsync();

        string next = (await target.UploadAsync(target.Agent.Serve(2, ComputedDisk.Of(bytes), (1, [])))).Reference;

        (await target.RestoreAsync(next)).ShouldBe(bytes);
    }

    private void Mark() => File.WriteAllBytes(Path.Combine(target.Folder, BackupDirectory.Marker), []);

    private void Unmount()
    {
        Directory.Move(target.Folder, Away);
        Directory.CreateDirectory(target.Folder);
    }

    /// <summary>Fails unless the folder has stayed empty.</summary>
    private void Remount()
    {
        Directory.Delete(target.Folder);
        Directory.Move(Away, target.Folder);
    }

    private async Task MountAsync(string folder, string arguments)
    {
        (await Tool.BashAsync($"mount {arguments} {folder}")).EnsureSuccess();
        mounts.Push(folder);
    }

    /// <summary>Covers the target with a filesystem that answers no request.</summary>
    private async Task HangAsync()
    {
        silentServer = RunningTool.Start("bash", ["-c", $"exec 3<>/dev/fuse; mount {Fuse} {target.Folder} && echo up && exec sleep 600"]);
        mounts.Push(target.Folder);
        await Eventually.TrueAsync(() => silentServer.Output.Contains("up", StringComparison.Ordinal), "it is mounted");
    }

    /// <summary>The upload has its lock, and waits for <see cref="release"/>.</summary>
    private async Task<UploadBackupRequest> StartHeldUploadAsync()
    {
        ComputedDisk held = ComputedDisk.Of(bytes);
        held.BeforeRead = _ => release.Task;
        UploadBackupRequest request = target.Agent.Serve(1, held);
        await target.UploadAsync(request, reply => reply.TotalBytes > 0);
        return request;
    }
}
