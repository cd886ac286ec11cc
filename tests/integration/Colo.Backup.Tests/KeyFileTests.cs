using System.Security.Cryptography;
using System.Text;
using static Colo.Backup.Tests.TestTarget;

namespace Colo.Backup.Tests;

public sealed class KeyFileTests : IAsyncDisposable
{
    private readonly TestTarget target = new();

    public ValueTask DisposeAsync() => target.DisposeAsync();

    [Fact]
    public async Task Bad_key_files_fail_neither_a_repository_that_another_key_opens_nor_the_list()
    {
        await target.StartAsync("--prune-interval", "0s");
        string reference = await UploadAsync(Repository);
        await UploadAsync("team/other");
        string foreign = Directory.GetFiles($"{target.Folder}/team/other/keys").Single();
        string[] costly = [Scrypt(2, 2, 1 << 22), Scrypt(2, 1 << 20, 1), Scrypt(1 << 22, 8, 1), Scrypt(1 << 18, 8, 9)];
        foreach (string content in (string[])[.. costly, Scrypt(3, 8, 1), "", "null", "{", await File.ReadAllTextAsync(foreign)])
        {
            AddOldKeyFile(Repository, content);
        }

        File.Delete(foreign);
        foreach (string content in costly)
        {
            AddOldKeyFile("team/other", content);
        }

        ListBackupsReply listed = await target.Api.ListAsync(new());
        listed.Backups.ShouldHaveSingleItem().Reference.ShouldBe(reference);
        listed.Skipped.ShouldHaveSingleItem().Value.Message.ShouldContain("scrypt parameters are out of range");

        await target.ForgetAsync(new() { Reference = reference });
        target.Files("data").ShouldBeEmpty("restic has pruned the repository");
    }

    [Fact]
    public async Task Only_the_oldest_twenty_key_files_are_tried()
    {
        await target.StartAsync();
        await UploadAsync(Repository);
        for (int p = 1; p < 20; p++)
        {
            AddOldKeyFile(Repository, Scrypt(2, 2, p));
        }

        (await target.Api.ListAsync(new())).Backups.ShouldHaveSingleItem();
        AddOldKeyFile(Repository, Scrypt(2, 2, 20));
        (await target.Api.ListAsync(new())).Skipped[Repository].Message.ShouldContain("has 21 files");
    }

    [Fact]
    public async Task A_new_volume_needs_the_password_of_the_backups_in_the_target()
    {
        await target.StartAsync();
        await UploadAsync("shop/first");
        await File.WriteAllTextAsync(target.PasswordFile, "correct hose");
        UploadBackupRequest request = target.Agent.Serve(1, ComputedDisk.Of(RandomBytes(4096)));

        BackupFailure refusal = await target.FailAsync(request);

        refusal.Reason.ShouldBe("WrongPassword");
        refusal.Message.ShouldNotContain("shop");
        target.Files("keys").ShouldBeEmpty();
        await File.WriteAllTextAsync(target.PasswordFile, "correct horse");
        await target.UploadAsync(request);
    }

    [Fact, Trait("Run", "rare")]
    public async Task The_spare_key_does_not_keep_a_changed_password_valid()
    {
        await target.StartAsync();
        await target.UploadAsync(target.Agent.Serve(1, ComputedDisk.Of(RandomBytes(4096))));
        await File.WriteAllTextAsync(target.Temp.File("new"), "battery staple");
        await target.ResticAsync("key", "passwd", "--new-password-file", target.Temp.File("new"));
        UploadBackupRequest request = target.Agent.Serve(2, ComputedDisk.Of(RandomBytes(4096)));
        (await target.FailAsync(request)).Reason.ShouldBe("WrongPassword");

        File.Move(target.Temp.File("new"), target.PasswordFile, overwrite: true);
        await target.UploadAsync(request);

        target.Files("_spare").ShouldHaveSingleItem().Name.ShouldBe(target.Files("keys").ShouldHaveSingleItem().Name);
    }

    private static string Scrypt(int n, int r, int p) =>
        $$"""{"kdf": "scrypt", "N": {{n}}, "r": {{r}}, "p": {{p}}, "salt": "", "data": ""}""";

    private async Task<string> UploadAsync(string repository)
    {
        UploadBackupRequest request = target.Agent.Serve(1, ComputedDisk.Of(RandomBytes(4096)));
        request.Repository = repository;
        string reference = (await target.UploadAsync(request)).Reference;
        Directory.Delete($"{target.Folder}/{repository}/_spare", recursive: true);
        return reference;
    }

    /// <summary>It is tried before the right one.</summary>
    private void AddOldKeyFile(string repository, string content)
    {
        string path = $"{target.Folder}/{repository}/keys/{Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes(content)))}";
        File.WriteAllText(path, content);
        File.SetLastWriteTimeUtc(path, DateTime.UnixEpoch);
    }
}
