using Colo.Testing;

namespace Colo.Cli.Tests;

public sealed class BackupPasswordTests
{
    /// <param name="value">In the notation of bash.</param>
    [Theory]
    [InlineData(@"secret\r", "white space"), InlineData(@"\xef\xbb\xbfsecret", "byte order mark"), InlineData(@"s\xe9cret", "UTF-8")]
    public async Task No_backup_is_made_with_a_variable_that_restic_would_read_differently(string value, string says)
    {
        using TempDirectory store = new();
        await using LocalInstallation local = new();

        ToolResult result =
            await Tool.BashAsync($"COLO_BACKUP_PASSWORD=$'{value}' {local.CommandLine($"backup create --to {store.Path}")}");

        result.Error.ShouldContain(says);
        result.ExitCode.ShouldBe(2);
    }

    [Theory]
    [InlineData(""), InlineData("0D0A"), InlineData("EFBBBF0A"), InlineData("FFFE0D000A00")]
    public async Task A_file_without_a_password_is_named(string hex)
    {
        using TempDirectory store = new();
        await using LocalInstallation local = new();
        await File.WriteAllBytesAsync(store.File("password"), Convert.FromHexString(hex));

        ToolResult result = await local.LocalAsync("backup", "list", "--from", store.Path, "--password-file", store.File("password"));

        result.Error.ShouldContain($"{store.File("password")} contains no password");
        result.ExitCode.ShouldBe(2);
    }
}
