using Colo.Contracts;
using Colo.Testing;
using static Colo.Agent.Tests.AgentPair;

namespace Colo.Agent.Tests;

/// <summary>Checks the access of a non-root user on the node. Needs root to switch users.</summary>
public sealed class OtherUserTests
{
    private const string Stranger = "4321";

    [Fact(NeedsRoot = true)]
    public async Task Another_user_reads_no_buffer_no_disk_and_no_state_also_after_an_upgrade()
    {
        await using AgentPair pair = await StartAsync();
        string uid = await pair.CreateAsync("private", RecoveryPoint.LastCheckpoint);
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x11, "0", "1M");
        await pair.A.Client.CheckpointAsync(new CheckpointRequest { Volume = Ref(uid, 1) });
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x22, "0", "1M");
        string[] directories = [Path.Combine(pair.A.PoolDirectory, uid), Path.Combine(pair.B.PoolDirectory, uid), pair.B.BufferDirectory];
        Directory.EnumerateFiles(pair.B.BufferDirectory, "hidden-*", SearchOption.AllDirectories).ShouldNotBeEmpty();
        (await ReadableAsync(directories)).ShouldBeEmpty();

        // An older version created them so.
        await pair.B.KillAsync();
        (await Tool.RunAsync("chmod", ["-R", "a+rX", .. directories])).EnsureSuccess();
        (await ReadableAsync(directories)).ShouldContain("hidden-");
        await pair.B.StartAsync();
        (await ReadableAsync(directories[1..])).ShouldBeEmpty();
        (await pair.B.StatusAsync(uid)).Fault.ShouldBeEmpty();
    }

    [Theory(NeedsRoot = true)]
    [InlineData("mkdir -m 777", "belongs to user 4321")]
    [InlineData("ln -s /etc", "is a symbolic link of user 4321")]
    public async Task An_agent_does_not_start_on_a_buffer_directory_that_another_user_made_first(string command, string reason)
    {
        using TempDirectory shared = new(onTmpfs: true);
        (await Tool.RunAsync("chmod", "1777", shared.Path)).EnsureSuccess();
        string planted = shared.File("colo");
        (await AsStrangerAsync($"{command} {planted}")).EnsureSuccess();
        ToolResult result = await Tool.RunAsync(
            AgentCommandLine.Program,
            "--node-name", "a", "--pool", $"p={shared.File("p")}", "--socket-directory", shared.File("s"),
            "--memory-buffer-directory", planted);
        result.ExitCode.ShouldBe(1);
        result.Error.ShouldStartWith($"colo-agent: {planted} {reason}");
    }

    private static async Task<string> ReadableAsync(params string[] directories) =>
        (await AsStrangerAsync($"find {string.Join(' ', directories)} -type f -readable")).Output;

    private static Task<ToolResult> AsStrangerAsync(string command) =>
        Tool.RunAsync("setpriv", $"--reuid={Stranger}", $"--regid={Stranger}", "--clear-groups", "sh", "-c", command);
}
