using System.Runtime.Versioning;
using Colo.Testing;

namespace Colo.Linux.Tests;

/// <summary>Checks other local users' access to this user's files and directories. Needs root to switch users.</summary>
[SupportedOSPlatform("linux")]
public sealed class PrivateDirectoryTests : IDisposable
{
    private const string Stranger = "4321";

    private readonly TempDirectory shared = new(onTmpfs: true);

    public PrivateDirectoryTests() =>
        File.SetUnixFileMode(shared.Path, (UnixFileMode)Convert.ToInt32("1777", 8));

    [Theory(NeedsRoot = true)]
    [InlineData("mkdir", "belongs to user 4321")]
    [InlineData("ln -s /etc", "is a symbolic link of user 4321")]
    [InlineData("ln -s /nowhere", "is a symbolic link of user 4321")]
    public async Task A_directory_or_link_that_another_user_made_first_is_refused_by_name(string command, string reason)
    {
        string path = shared.File("colo");
        await AsStrangerAsync($"{command} {path}");
        UnsafeDirectoryException refused = Should.Throw<UnsafeDirectoryException>(() => PrivateDirectory.Create(path));
        refused.Message.ShouldStartWith($"{path} {reason}");
        Directory.Exists("/nowhere").ShouldBeFalse();
    }

    [Fact(NeedsRoot = true)]
    public async Task A_link_of_this_user_to_a_directory_of_another_is_refused()
    {
        await AsStrangerAsync($"mkdir {shared.File("theirs")}");
        File.CreateSymbolicLink(shared.File("link"), shared.File("theirs"));
        Should.Throw<UnsafeDirectoryException>(() => PrivateDirectory.Create(shared.File("link"))).Message.ShouldContain("user 4321");
    }

    [Fact]
    public void A_directory_that_all_may_write_to_is_refused_unless_it_is_sticky()
    {
        string open = Directory.CreateDirectory(shared.File("open")).FullName;
        File.SetUnixFileMode(open, (UnixFileMode)Convert.ToInt32("777", 8));
        Should.Throw<UnsafeDirectoryException>(() => PrivateDirectory.Create(open)).Message.ShouldContain("mode 777");
        Should.NotThrow(() => PrivateDirectory.Require(shared.Path));
    }

    [Fact(NeedsRoot = true)]
    public async Task A_directory_that_another_group_may_write_to_is_refused()
    {
        string open = Directory.CreateDirectory(shared.File("group")).FullName;
        (await Tool.RunAsync("chgrp", Stranger, open)).EnsureSuccess();
        File.SetUnixFileMode(open, (UnixFileMode)Convert.ToInt32("775", 8));
        Should.Throw<UnsafeDirectoryException>(() => PrivateDirectory.Require(open)).Message.ShouldContain("group 4321");
    }

    [Fact(NeedsRoot = true)]
    public async Task An_existing_readable_directory_is_made_private()
    {
        string old = Directory.CreateDirectory(shared.File("old")).FullName;
        await File.WriteAllTextAsync(Path.Combine(old, "buffer"), "secret");
        (await TryAsStrangerAsync($"cat {old}/buffer")).EnsureSuccess().Trim().ShouldBe("secret");
        PrivateDirectory.Create(old);
        (await TryAsStrangerAsync($"cat {old}/buffer")).Error.ShouldContain("Permission denied");
        (await File.ReadAllTextAsync(Path.Combine(old, "buffer"))).ShouldBe("secret");
    }

    [Fact]
    public void Every_directory_that_is_missing_gets_the_mode()
    {
        const UnixFileMode mode = PrivateDirectory.OwnerOnly | UnixFileMode.OtherExecute;
        PrivateDirectory.Create(shared.File("a/b"), mode);
        File.GetUnixFileMode(shared.File("a")).ShouldBe(mode);
        File.GetUnixFileMode(shared.File("a/b")).ShouldBe(mode);
    }

    [Fact(NeedsRoot = true)]
    public async Task A_new_file_replaces_a_planted_link_and_never_writes_through_it()
    {
        string victim = shared.File("victim"), planted = shared.File("planted");
        await File.WriteAllTextAsync(victim, "untouched");
        await AsStrangerAsync($"ln -s {victim} {planted}");
        using (Microsoft.Win32.SafeHandles.SafeFileHandle file = PrivateFile.Create(planted))
        {
            RandomAccess.Write(file, "new"u8, 0);
        }

        (await File.ReadAllTextAsync(victim)).ShouldBe("untouched");
        new FileInfo(planted).LinkTarget.ShouldBeNull();
        File.GetUnixFileMode(planted).ShouldBe(UnixFileMode.UserRead | UnixFileMode.UserWrite);
    }

    public void Dispose() => shared.Dispose();

    private static async Task AsStrangerAsync(string command) => (await TryAsStrangerAsync(command)).EnsureSuccess();

    private static Task<ToolResult> TryAsStrangerAsync(string command) =>
        Tool.RunAsync("setpriv", $"--reuid={Stranger}", $"--regid={Stranger}", "--clear-groups", "sh", "-c", command);
}
