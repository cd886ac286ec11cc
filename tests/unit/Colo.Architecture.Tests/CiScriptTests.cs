using Colo.Testing;

namespace Colo.Architecture.Tests;

/// <summary>Runs a copy of .ci/run with a script in place of make, on a machine that cannot run a cluster.</summary>
public sealed class CiScriptTests
{
    [Fact]
    public async Task A_process_that_a_step_leaves_behind_does_not_block_the_run()
    {
        // That process keeps the step's output open until the test's shell has ended.
        ToolResult result = await RunAsync("""setsid tail --pid="$TEST_SHELL" -f /dev/null & echo '2 passed, 0 failed'""");

        result.EnsureSuccess().TrimEnd().ShouldEndWith("\n6 passed, 0 failed");
    }

    [Fact]
    public async Task A_step_that_hangs_is_named_and_fails_the_run()
    {
        ToolResult result = await RunAsync("""exec tail --pid="$TEST_SHELL" -f /dev/null""", "CI_TIMEOUT_SECONDS=2");

        result.ExitCode.ShouldBe(1);
        result.Output.ShouldContain("FAILED make test: ");
        result.Output.ShouldContain("FAILED make faults: no time was left");
        result.Output.TrimEnd().ShouldEndWith("\n0 passed, 3 failed");
    }

    [Fact]
    public async Task A_failure_of_the_step_in_the_background_fails_the_run()
    {
        ToolResult result =
            await RunAsync("""case $* in *seeds) echo '1 passed, 1 failed'; exit 1;; *) echo '2 passed, 0 failed';; esac""");

        result.ExitCode.ShouldBe(1);
        result.Output.TrimEnd().ShouldEndWith("\n5 passed, 1 failed");
    }

    private static async Task<ToolResult> RunAsync(string make, string variables = "")
    {
        using TempDirectory checkout = new();
        await File.WriteAllTextAsync(checkout.File("make"), $"#!/bin/sh\n{make}\n");
        return await Tool.BashAsync(
            $"""
            cd '{checkout.Path}'
            mkdir .ci eng bin
            cp '{Repository.Root}/.ci/run' .ci
            install make bin
            ln -s /bin/false eng/e2e.sh
            PATH=$PWD/bin:$PATH TEST_SHELL=$$ {variables} bash .ci/run
            """);
    }
}
