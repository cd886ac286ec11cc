using Colo.Agent.Volumes;
using Colo.Testing;

namespace Colo.Agent.Tests;

/// <summary>A shell stands in for a tool, and looks at files and processes of the test.</summary>
public sealed class ConfinedToolTests : IDisposable
{
    /// <summary>The chart's capabilities without csi.enabled: KILL, SETGID and SETUID.</summary>
    private static readonly Confinement Unprivileged = new(0b111 << 5, HasAllUserIds: true);

    /// <summary>Like `coloctl local` of a user.</summary>
    private static readonly Confinement WithoutCapabilities = new(0, HasAllUserIds: true);

    private readonly TempDirectory directory = new(onTmpfs: true);

    private static CancellationToken Token => TestContext.Current.CancellationToken;

    [Theory(NeedsRoot = true)]
    [InlineData(true)]
    [InlineData(false)]
    public async Task A_tool_sees_its_input_and_no_other_file_or_process_of_the_agent(bool hasCapabilities)
    {
        string token = await PublicFileAsync("token");

        string seen = await RunAsync(
            hasCapabilities ? Confinement.OfThisProcess : WithoutCapabilities,
            $"cat {ConfinedTool.InputPath} {token} /proc/1/root{token} /proc/{Environment.ProcessId}/comm; ls -d /dev /etc /run /sys /var");

        seen.ShouldBe("input");
    }

    [Fact]
    public async Task An_unprivileged_agent_runs_no_tool_and_names_the_value_that_allows_it()
    {
        FillException refusal = await Should.ThrowAsync<FillException>(StartAsync(Unprivileged, "true"));

        refusal.Message.ShouldContain("lacks the capability SYS_ADMIN");
        refusal.Message.ShouldContain("agent.source.sharedRoot=true");
        refusal.RejectsContent.ShouldBeFalse();
    }

    [Fact(NeedsRoot = true)]
    public async Task A_tool_in_the_shared_root_reads_neither_the_agents_token_nor_the_image_of_another_tool()
    {
        Confinement shared = Unprivileged with { SharesRoot = true };
        string token = await PublicFileAsync("token");
        (await Tool.RunAsync("chmod", "400", token)).EnsureSuccess();
        await using ConfinedTool other = await ConfinedTool.StartAsync(
            shared, ["bash", "-c", "echo $$; exec sleep 600"], await PublicFileAsync("image"), null, 0, Token);
        using StreamReader output = new(other.Output);
        string? id = await output.ReadLineAsync(Token);

        (await RunAsync(shared, $"cat {ConfinedTool.InputPath} {token} /proc/{id}/fd/0")).ShouldBe("input");
    }

    [Fact(NeedsRoot = true)]
    public async Task No_process_of_a_tool_outlives_it()
    {
        string mark = $"colo-{Guid.NewGuid():N}";
        await using (ConfinedTool tool = await StartAsync(Confinement.OfThisProcess, $"(echo; exec -a {mark} sleep 600) & wait"))
        {
            await tool.Output.ReadExactlyAsync(new byte[1], Token);
            (await CountAsync()).ShouldNotBe("0");
        }

        await Eventually.TrueAsync(async () => await CountAsync() == "0", "the tool's child has ended");

        async Task<string> CountAsync() => (await Tool.RunAsync("pgrep", "-cf", mark)).Output.Trim();
    }

    [Fact]
    public async Task A_tool_that_is_installed_elsewhere_runs_only_in_the_shared_root()
    {
        // The tmpfs of the other files may forbid programs.
        using TempDirectory programs = new();
        string program = programs.File("cat");
        File.Copy("/bin/cat", program);
        (await Tool.RunAsync("chmod", "a+rx", programs.Path, program)).EnsureSuccess();
        string input = await PublicFileAsync("input");

        (await Should.ThrowAsync<FillException>(ConfinedTool.StartAsync(Confinement.OfThisProcess, [program], input, null, 0, Token)))
            .Message.ShouldContain("must be installed below /usr");

        await using ConfinedTool tool =
            await ConfinedTool.StartAsync(Confinement.OfThisProcess with { SharesRoot = true }, [program], input, null, 0, Token);
        (await tool.Output.ReadAsync(new byte[9], Token)).ShouldBe("input".Length);
        (await tool.ExitCodeAsync(Token)).ShouldBe(0);
    }

    [Fact]
    public async Task A_tool_has_no_capabilities_and_cannot_gain_any()
    {
        string status = await RunAsync(Confinement.OfThisProcess, "cat /proc/self/status");

        status.ShouldContain("CapPrm:\t0000000000000000");
        status.ShouldContain("NoNewPrivs:\t1");
    }

    [Fact]
    public async Task A_missing_tool_is_not_blamed_on_the_image()
    {
        await using ConfinedTool tool = await ConfinedTool.StartAsync(
            Confinement.OfThisProcess with { SharesRoot = true }, ["no-such-tool"], await PublicFileAsync("input"), null, 0, Token);

        (await Should.ThrowAsync<FillException>(tool.ExitCodeAsync(Token))).Message.ShouldContain("cannot run no-such-tool");
    }

    public void Dispose() => directory.Dispose();

    private async Task<string> RunAsync(Confinement confinement, string script)
    {
        await using ConfinedTool tool = await StartAsync(confinement, script);
        using StreamReader output = new(tool.Output);
        return await output.ReadToEndAsync(Token);
    }

    private async Task<ConfinedTool> StartAsync(Confinement confinement, string script) =>
        await ConfinedTool.StartAsync(confinement, ["bash", "-c", script], await PublicFileAsync("input"), null, 0, Token);

    /// <summary>Creates a file that contains its name, and that every user may read.</summary>
    private async Task<string> PublicFileAsync(string name)
    {
        await File.WriteAllTextAsync(directory.File(name), name, Token);
        (await Tool.RunAsync("chmod", "a+rX", directory.Path, directory.File(name))).EnsureSuccess();
        return directory.File(name);
    }
}
