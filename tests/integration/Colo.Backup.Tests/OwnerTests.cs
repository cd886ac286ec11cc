using static Colo.Backup.Tests.TestTarget;

namespace Colo.Backup.Tests;

public sealed class OwnerTests : IAsyncDisposable
{
    private const string Copy = "thief/volume-1";

    private readonly TestTarget target = new();

    public ValueTask DisposeAsync() => target.DisposeAsync();

    [Fact]
    public async Task A_copied_repository_gives_another_namespace_nothing_to_list_open_forget_or_build_on()
    {
        await target.StartAsync();
        UploadBackupRequest owners = target.Agent.Serve(1, ComputedDisk.Of(RandomBytes(MiB)));
        owners.Tags = new() { Namespace = "team" };
        string original = (await target.UploadAsync(owners)).Reference, copy = Copy + original[Repository.Length..];
        (await Tool.RunAsync("cp", "-r", $"{target.Folder}/team", $"{target.Folder}/thief")).EnsureSuccess();

        // An export that is open already must not be shared either.
        (await target.OpenAsync(original, "team")).Location.ShouldNotBeNull();
        foreach (string reference in new[] { original, copy })
        {
            OpenBackupReply refused = await target.OpenAsync(reference, "thief");
            (refused.Failure?.Reason, refused.Location, refused.Backup).ShouldBe(("OtherNamespace", null, null));
            await target.ForgetAsync(new() { Reference = reference, Namespace = "thief" });
        }

        await target.ForgetAsync(new() { Repository = Copy, SnapshotId = owners.Snapshot.Id, Namespace = "thief" });
        (await target.Api.ListAsync(new())).Backups.Select(backup => backup.Reference).ShouldBe([original, copy]);
        ListBackupsReply listed = await target.Api.ListAsync(new() { Prefix = "thief", Namespace = "thief" });
        (listed.Backups.Count, listed.Skipped[Copy].Reason).ShouldBe((0, "OtherNamespace"));

        // The first upload claims to be unchanged since the owner's snapshot. The second claims to be that snapshot.
        byte[] own = RandomBytes(MiB, seed: 2);
        foreach (UploadBackupRequest request in
            new[] { target.Agent.Serve(2, ComputedDisk.Of(own), (1, [])), target.Agent.Serve(1, ComputedDisk.Of(own)) })
        {
            (request.Repository, request.Tags) = (Copy, new() { Namespace = "thief" });
            (await target.RestoreAsync((await target.UploadAsync(request)).Reference)).ShouldBe(own);
        }
    }

    [Fact]
    public async Task A_backup_without_a_namespace_belongs_to_local_which_can_forget_it_even_if_its_file_is_damaged()
    {
        await target.StartAsync();
        UploadBackupRequest request = target.Agent.Serve(1, ComputedDisk.Of(RandomBytes(4096)));
        request.Repository = "local/volume-1";
        string reference = (await target.UploadAsync(request)).Reference;
        (await target.OpenAsync(reference, "local")).Location.ShouldNotBeNull();
        (await target.OpenAsync(reference, "team")).Location.ShouldBeNull();

        string damaged = new('0', 64), path = $"{target.Folder}/local/volume-1/snapshots/{damaged}";
        await File.WriteAllBytesAsync(path, RandomBytes(100));
        await target.ForgetAsync(new() { Reference = $"local/volume-1/{damaged}", Namespace = "team" });
        File.Exists(path).ShouldBeTrue();
        await target.ForgetAsync(new() { Reference = $"local/volume-1/{damaged}", Namespace = "local" });
        File.Exists(path).ShouldBeFalse();
    }
}
