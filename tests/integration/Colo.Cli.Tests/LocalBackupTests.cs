using Colo.Testing;

namespace Colo.Cli.Tests;

/// <summary>`coloctl local backup` with real agents and the real colo-backup.</summary>
public sealed class LocalBackupTests
{
    [Fact, Trait("Run", "rare")]
    public async Task Backups_are_restored_in_a_new_installation_from_their_directory_and_password_alone()
    {
        using TempDirectory directory = new();
        string store = Directory.CreateDirectory(directory.File("my backups")).FullName;
        (string password, string wrong) = (directory.File("password"), directory.File("wrong"));
        await File.WriteAllTextAsync(password, "correct horse\n");
        await File.WriteAllTextAsync(wrong, "battery staple\n");
        string firstId;
        await using (LocalInstallation former = new())
        {
            await former.UpAsync();
            await former.WriteAsync(1, "0", "4M");
            firstId = (await former.LocalAsync("backup", "create", "--to", store, "--password-file", password)).EnsureSuccess()
                .Split(' ')[1];
            string first = (await LocalSnapshotTests.NamesAsync(former)).ShouldHaveSingleItem();
            await former.WriteAsync(2, "3M", "2M");

            ToolResult refused = await former.LocalAsync("backup", "create", "--to", store, "--password-file", wrong);
            refused.Error.ShouldContain("WrongPassword");
            refused.ExitCode.ShouldBe(1);
            (await Tool.BashAsync($"COLO_BACKUP_PASSWORD='correct horse' {former.CommandLine($"backup create --to '{store}'")}"))
                .EnsureSuccess();
            await Eventually.TrueAsync(
                async () => await LocalSnapshotTests.NamesAsync(former) is [var only] && only != first, "only the newest snapshot is kept");
        }

        await using LocalInstallation local = new();
        Task<ToolResult> BackupAsync(string file, params string[] arguments) =>
            local.LocalAsync("backup", [.. arguments, "--from", store, "--password-file", file]);
        (await BackupAsync(password, "list")).EnsureSuccess().ShouldMatch($@"\n{firstId} +disk .* 64Mi .*\n\w{{8}} +disk ");
        (await BackupAsync(wrong, "restore", "disk")).Error.ShouldContain("WrongPassword");
        (await BackupAsync(password, "restore", "other")).Error.ShouldContain("no backup 'other'");
        Directory.Exists(local.State).ShouldBeFalse();

        (await BackupAsync(password, "restore", "disk")).EnsureSuccess();
        await local.ShouldReadAsync(1, "0", "3M");
        await local.ShouldReadAsync(2, "3M", "2M");
        await local.ShouldReadAsync(0, "5M", "59M");
        (await BackupAsync(password, "restore", firstId)).Error.ShouldContain("a volume 'disk' exists already");
        (await BackupAsync(password, "restore", firstId, "older")).EnsureSuccess();
        await local.ShouldReadAsync(1, "0", "4M", "older");
        await local.ShouldReadAsync(0, "4M", "60M", "older");
        (await Tool.RunAsync("grep", "-rq", "correct horse", local.State)).ExitCode.ShouldBe(1);
    }

    [Theory]
    [InlineData("does not exist", "missing", "/dev/null")]
    [InlineData("Give a password", "", "/dev/null")]
    [InlineData("longer than 4096 bytes", "", "/dev/zero")]
    [InlineData("--password-file: ", "", "/nowhere/password")]
    public async Task Bad_input_is_refused_before_anything_starts(string reason, string folder, string password)
    {
        using TempDirectory directory = new();
        string[] options = ["--from", directory.File(folder), "--password-file", password, "--dir", directory.File("s")];

        ToolResult result = await InProcess.RunAsync(
            Testing.Local.Built.Program("Colo.Cli", "coloctl"),
            Commands.ColoctlCommand.RunAsync,
            ["local", "backup", "restore", "disk", .. options]);

        result.Error.ShouldContain(reason);
        result.ExitCode.ShouldBe(2);
        Directory.GetFileSystemEntries(directory.Path).ShouldBeEmpty();
    }
}
