using Colo.Testing;

namespace Colo.Cli.Tests;

public sealed class LocalBackupMountTests
{
    [Fact]
    public async Task A_directory_that_has_received_a_backup_is_refused_while_its_disk_is_missing()
    {
        using TempDirectory directory = new();
        string store = Directory.CreateDirectory(directory.File("backups")).FullName, away = directory.File("away");
        await File.WriteAllTextAsync(directory.File("password"), "correct horse");
        await using LocalInstallation local = new();
        Task<ToolResult> BackupAsync(string verb, string option) =>
            local.LocalAsync("backup", verb, option, store, "--password-file", directory.File("password"));
        await local.UpAsync();
        (await BackupAsync("create", "--to")).EnsureSuccess();
        Directory.Move(store, away);
        Directory.CreateDirectory(store);

        foreach (ToolResult refused in new[] { await BackupAsync("create", "--to"), await BackupAsync("check", "--from") })
        {
            refused.Error.ShouldContain("its disk or share is not mounted now");
            refused.ExitCode.ShouldBe(1);
        }

        // This fails unless it is empty.
        Directory.Delete(store);
        Directory.Move(away, store);
        (await BackupAsync("check", "--from")).EnsureSuccess().ShouldBe("disk: no damage in 1 backup\n");
    }
}
