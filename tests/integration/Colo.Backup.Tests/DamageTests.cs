using static Colo.Backup.Tests.TestTarget;

namespace Colo.Backup.Tests;

public sealed class DamageTests : IAsyncLifetime
{
    private readonly TestTarget target = new();
    private readonly byte[] bytes = [.. RandomBytes(4 * Blob), .. new byte[2 * Blob]];
    private UploadBackupRequest first = null!;
    private string reference = "";

    public async ValueTask InitializeAsync()
    {
        await target.StartAsync("--check-shares", "3", "--prune-interval", "0s");
        first = target.Agent.Serve(1, ComputedDisk.Of(bytes));
        reference = (await target.UploadAsync(first)).Reference;
    }

    public ValueTask DisposeAsync() => target.DisposeAsync();

    [Fact]
    public async Task Damage_that_a_restore_has_met_is_replaced_by_the_next_backup_of_another_process()
    {
        DamageThirdBlob();
        await Should.ThrowAsync<IOException>(() => target.RestoreAsync(reference));
        await target.StartAsync();

        UploadBackupReply next = await target.UploadAsync(Unchanged());

        next.DoneBytes.ShouldBe(Blob);
        (await target.RestoreAsync(next.Reference)).ShouldBe(bytes);
        await target.ShouldHoldAsync(reference, bytes);
    }

    [Fact]
    public async Task A_full_backup_trusts_neither_the_stored_data_nor_the_list_of_changes()
    {
        DamageThirdBlob();
        bytes[0]++;

        string next = (await target.UploadAsync(new(Unchanged()) { Full = true })).Reference;

        (await target.RestoreAsync(next)).ShouldBe(bytes);
    }

    [Fact]
    public async Task The_read_backs_take_a_share_each_and_together_find_every_damaged_pack()
    {
        for (int number = 2; number <= 24; number++)
        {
            await target.UploadAsync(target.Agent.Serve(number, ComputedDisk.Of(RandomBytes(4096, number))));
        }

        FileInfo[] packs = target.Files("data");
        Array.ForEach(packs, pack => Flip(pack, pack.Length - 5));
        List<int> found = [];
        for (int day = 0; day < 3; day++, target.SkipDay())
        {
            await target.CheckAsync(reference, demands: false);
            found.Add(target.Files("damaged").Length);
        }

        found[0].ShouldBeInRange(1, packs.Length - 1);
        found[2].ShouldBe(packs.Length);
    }

    [Fact]
    public async Task A_check_notices_a_deleted_repository_and_the_snapshot_is_stored_again()
    {
        (await target.CheckAsync(reference, demands: false)).Damage.ShouldBeNull();
        Directory.Delete(Path.Combine(target.Folder, Repository), recursive: true);
        target.SkipDay();

        (await target.CheckAsync(reference, demands: false)).Damage.Cause.Reason.ShouldBe("NoSuchBackup");

        string again = (await target.UploadAsync(first)).Reference;
        (await target.CheckAsync(again, demands: false)).Damage.ShouldBeNull();
        (await target.RestoreAsync(again)).ShouldBe(bytes);
    }

    [Fact]
    public async Task An_upload_is_not_complete_if_a_pack_that_it_reuses_is_found_damaged_meanwhile()
    {
        TaskCompletionSource<BlockStatus> release = new(TaskCreationOptions.RunContinuationsAsynchronously);
        ComputedDisk disk = ComputedDisk.Of(bytes);
        disk.BeforeRead = _ => release.Task;
        UploadBackupRequest request = target.Agent.Serve(2, disk, (1, [new(0, 1)]));
        await target.UploadAsync(request, reply => reply.TotalBytes > 0);
        DamageThirdBlob();
        await Should.ThrowAsync<IOException>(() => target.RestoreAsync(reference));
        release.SetResult(BlockStatus.Ok);

        (await target.RestoreAsync((await target.UploadAsync(request)).Reference)).ShouldBe(bytes);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_pack_that_is_put_back_after_a_repair_heals_its_backup()
    {
        FileInfo pack = DamageThirdBlob();
        (await target.CheckAsync(reference, repairs: true)).Damage.LostBytes.ShouldBe(Blob);
        Flip(pack, 5 * Blob / 2);

        (await target.CheckAsync(reference, repairs: true)).Damage.ShouldBeNull();

        await target.ShouldHoldAsync(reference, bytes);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_prune_deletes_the_damaged_pack_and_keeps_its_replacement()
    {
        FileInfo pack = DamageThirdBlob();
        await target.CheckAsync(reference);
        string next = (await target.UploadAsync(Unchanged())).Reference;

        await target.ForgetAsync(new() { Reference = reference });

        File.Exists(pack.FullName).ShouldBeFalse();
        await target.ShouldHoldAsync(next, bytes);
    }

    [Fact]
    public async Task The_files_of_an_undeleted_repository_are_named_and_kept_and_the_manual_separates_them()
    {
        string folder = Path.Combine(target.Folder, Repository), former = target.Temp.File("former");
        FileInfo index = target.Files("index")[0];
        Directory.Move(folder, former);
        await target.UploadAsync(first);
        (await Tool.RunAsync("cp", "-au", former + "/.", folder)).EnsureSuccess();

        string next = (await target.UploadAsync(Unchanged())).Reference;

        (await target.CheckAsync(reference)).Damage.Cause.Reason.ShouldBe("MixedRepository");
        (await target.CheckAsync(next, repairs: true)).Failure.Reason.ShouldBe("MixedRepository");
        File.Exists(index.FullName).ShouldBeTrue();
        target.Files("damaged").ShouldBeEmpty();

        Directory.Move(folder, folder + "-new");
        Directory.Move(former, folder);
        (await target.CheckAsync(reference, repairs: true)).Failure.ShouldBeNull();
        (await target.RestoreAsync(reference)).ShouldBe(bytes);
        (await target.RestoreAsync($"{Repository}-new{next[Repository.Length..]}")).ShouldBe(bytes);
    }

    [Fact, Trait("Run", "rare")]
    public async Task The_spare_replaces_a_damaged_key_beside_that_of_a_former_password()
    {
        await File.WriteAllTextAsync(target.Temp.File("new"), "battery staple");
        await target.ResticAsync("key", "add", "--new-password-file", target.Temp.File("new"));
        File.Move(target.Temp.File("new"), target.PasswordFile, overwrite: true);
        await target.UploadAsync(Unchanged());
        Flip(target.Files("keys").MaxBy(file => file.LastWriteTimeUtc)!, 200);

        (await target.CheckAsync(reference, repairs: true)).Failure.ShouldBeNull();

        await target.ShouldHoldAsync(reference, bytes);
    }

    private UploadBackupRequest Unchanged() => target.Agent.Serve(2, ComputedDisk.Of(bytes), (1, []));

    private FileInfo DamageThirdBlob()
    {
        FileInfo pack = target.Files("data")[0];
        Flip(pack, 5 * Blob / 2);
        return pack;
    }
}
