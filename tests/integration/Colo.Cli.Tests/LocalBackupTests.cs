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

        // Such a variable has made backups with the trimmed password.
        ToolResult padded =
            await Tool.BashAsync($"COLO_BACKUP_PASSWORD=$'correct horse\\r' {local.CommandLine($"backup list --from '{store}'")}");
        padded.EnsureSuccess().ShouldContain(firstId);
        padded.Error.ShouldContain("restic would reject it");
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

    [Fact, Trait("Run", "rare")]
    public async Task A_damaged_backup_is_found_restored_with_a_list_of_its_gaps_and_repaired()
    {
        using TempDirectory directory = new();
        DirectoryInfo store = Directory.CreateDirectory(directory.File("backups"));
        await File.WriteAllTextAsync(directory.File("password"), "correct horse");
        await using LocalInstallation local = new();
        Task<ToolResult> BackupAsync(params string[] words) => local.LocalAsync(
            "backup", [.. words, words[0] == "create" ? "--to" : "--from", store.FullName, "--password-file", directory.File("password")]);
        await local.UpAsync();
        await local.WriteAsync(1, "1M", "1M");
        await local.WriteAsync(2, "2M", "1M");
        string id = (await BackupAsync("create", "--full")).EnsureSuccess().Split(' ')[1];
        await local.WriteAsync(3, "1M", "1M");
        string data = Path.Combine(store.GetDirectories("local")[0].GetDirectories()[0].FullName, "data");
        using (FileStream pack = new DirectoryInfo(data).GetFiles("*", SearchOption.AllDirectories).MinBy(file => file.Length)!.OpenWrite())
        {
            pack.Write(new byte[16]);
        }

        (await BackupAsync("check", "--quick")).EnsureSuccess().ShouldBe("disk: no damage in 1 backup\n");
        ToolResult check = await BackupAsync("check");
        check.Output.ShouldContain($"{id} has lost 1");
        check.ExitCode.ShouldBe(1);
        (await BackupAsync("restore", id, "refused")).Error.ShouldContain("DamagedRepository");
        (await BackupAsync("restore", id, "rest", "--skip-damaged")).EnsureSuccess().ShouldEndWith("\n  1048576+1048576\n");
        await local.ShouldReadAsync(0, "0", "2M", "rest");
        await local.ShouldReadAsync(2, "2M", "1M", "rest");

        (await BackupAsync("repair")).EnsureSuccess();

        (await BackupAsync("restore", id, "whole")).EnsureSuccess();
        await local.ShouldReadAsync(1, "1M", "1M", "whole");
    }

    [Theory]
    [InlineData("does not exist", "missing", "/dev/null")]
    [InlineData("/dev/null contains no password", "", "/dev/null")]
    [InlineData("longer than 4096 bytes", "", "/dev/zero")]
    [InlineData("--password-file: ", "", "/nowhere/password")]
    public async Task Bad_input_is_refused_before_anything_starts(string reason, string folder, string password)
    {
        using TempDirectory directory = new();
        string[] options = ["--from", directory.File(folder), "--password-file", password, "--dir", directory.File("s")];

        ToolResult result = await InProcess.RunAsync(
            Testing.Local.Built.Program("Colo.Cli", "coloctl"),
            ColoctlCommand.RunAsync,
            ["local", "backup", "restore", "disk", .. options]);

        result.Error.ShouldContain(reason);
        result.ExitCode.ShouldBe(2);
        Directory.GetFileSystemEntries(directory.Path).ShouldBeEmpty();
    }
}
