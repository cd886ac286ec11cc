using Colo.Testing;

namespace Colo.Architecture.Tests;

/// <summary>Runs a copy of .ci/run with a script in place of make and of its steps, on a machine that cannot run a cluster.</summary>
public sealed class CiScriptTests
{
    [Fact]
    public async Task A_process_that_a_step_leaves_behind_does_not_block_the_run()
    {
        // That process keeps the step's output open until the test's shell has ended.
        ToolResult result = await RunAsync("""setsid tail --pid="$TEST_SHELL" -f /dev/null & echo '2 passed, 0 failed'""");

        result.EnsureSuccess().TrimEnd().ShouldEndWith("\n11 passed, 0 failed, 6 skipped");
    }

    [Fact]
    public async Task A_step_that_hangs_is_named_and_fails_the_run()
    {
        ToolResult result = await RunAsync("""exec tail --pid="$TEST_SHELL" -f /dev/null""", "CI_TIMEOUT_SECONDS=2");

        result.ExitCode.ShouldBe(1);
        result.Output.ShouldContain("FAILED make build: ");
        result.Output.ShouldContain("FAILED make lint: no time was left");

        // On a busy machine, the downloads reach the limit too.
        result.Output.ShouldMatch("\n0 passed, (9|10) failed, 6 skipped$");
    }

    [Fact]
    public async Task A_failure_of_the_step_in_the_background_fails_the_run()
    {
        ToolResult result =
            await RunAsync("""case $TESTS in *seeds) echo '1 passed, 1 failed'; exit 1;; *) echo '2 passed, 0 failed';; esac""");

        result.ExitCode.ShouldBe(1);
        result.Output.TrimEnd().ShouldEndWith("\n10 passed, 1 failed, 6 skipped");
    }

    [Fact]
    public async Task A_failure_of_the_lint_fails_the_run()
    {
        ToolResult result = await RunAsync("""[ "$1" != lint ] && echo '2 passed, 0 failed'""");

        result.ExitCode.ShouldBe(1);
        result.Output.TrimEnd().ShouldEndWith("\n10 passed, 1 failed, 6 skipped");
    }

    [Theory]
    [InlineData(0, "11 passed, 0 failed")]
    [InlineData(3, "11 passed, 1 failed")]
    public async Task The_exit_code_of_a_step_counts_also_if_the_shell_has_forgotten_its_process(int code, string sum)
    {
        ToolResult result = await RunAsync(
            $"""echo '2 passed, 0 failed'; [ "$TESTS" != sample-seeds ] || exit {code}""", "env 'BASH_FUNC_wait%%=() { return 127; }'");

        result.Output.TrimEnd().ShouldEndWith($"\n{sum}, 6 skipped");
    }

    [Fact]
    public async Task The_last_lines_count_the_scenarios_that_cannot_run_as_skipped_and_say_why()
    {
        ToolResult result = await RunAsync("""[ "$CI" = true ] && echo '2 passed, 0 failed, 1 skipped'""", "CI=");

        result.EnsureSuccess().TrimEnd().ShouldEndWith(
            "\nskipped: 5 cluster scenarios and the VM demo, because make e2e needs root\n11 passed, 0 failed, 10 skipped");
    }

    private static async Task<ToolResult> RunAsync(string make, string variables = "")
    {
        using TempDirectory checkout = new();
        await File.WriteAllTextAsync(checkout.File("make"), $"#!/bin/sh\n{make}\n");
        await File.WriteAllTextAsync(
            checkout.File("e2e.sh"), "#!/bin/sh\n[ $1 = count ] && echo 5 || { echo 'make e2e needs root' >&2; exit 1; }\n");
        return await Tool.BashAsync(
            $"""
            cd '{checkout.Path}'
            mkdir .ci eng bin
            cp '{Repository.Root}/.ci/run' .ci
            install make bin
            install make eng/test.sh
            install make eng/precompile.sh
            install /bin/false eng/deps.sh
            install e2e.sh eng
            PATH=$PWD/bin:$PATH TEST_SHELL=$$ TESTS= {variables} bash .ci/run
            """);
    }
}
