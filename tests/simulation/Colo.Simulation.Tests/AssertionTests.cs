using Colo.Simulation.Checks;
using Colo.Testing;

namespace Colo.Simulation.Tests;

/// <summary>A run ends at its first violation. So if that is an assertion, the product has noticed the bug before any check did.</summary>
public sealed class AssertionTests
{
    private const int MaxSeeds = 30;

    /// <summary>If a seed no longer reaches its bug, the first one that does counts.</summary>
    private static readonly (string Bug, int Seed, string Rule)[] Bugs =
    [
        ("term-not-raised", 1, "the term rises with the primary"),
        ("rollback-not-recorded", 9, "a takeover that may discard writes records its term as a rollback"),
        ("former-primary-forgotten", 1, "the former primary stays in the record as a secondary"),
        ("candidate-not-checked", 1, "a candidate proves that it can serve before the record names it"),
        ("promoted-before-the-record", 1, "the record names a primary and its term first"),
        ("operator-writes-in-sync", 1, "only a primary writes InSync"),
        ("primary-created-again", 1, "a primary that may hold data is never created empty"),
        ("stale-not-written", 1, "a primary serves alone only if its secondary cannot be promoted"),
        ("rejoin-not-recorded", 61, "the record names the new generation before a restarted primary forwards a write"),
        ("generation-kept", 1, "a new map begins a generation"),
        ("generation-reused", 1, "a generation never returns"),
    ];

    private static readonly Lazy<Task<ToolResult>> Search =
        new(() => Simulator.RunAsync("--find", string.Join(',', Bugs.Select(each => $"{each.Bug}={each.Seed}")), "--seeds", $"{MaxSeeds}"));

    public static TheoryData<string, string> Rules => [.. Bugs.Select(each => (each.Bug, each.Rule))];

    [Theory, MemberData(nameof(Rules))]
    public async Task An_assertion_fires_before_a_check_notices_the_planted_bug(string bug, string rule)
    {
        ToolResult result = await Search.Value;
        result.ExitCode.ShouldBeInRange(0, 1, result.Error);
        result.Output.Split('\n').Single(line => line.StartsWith($"{bug}: ", StringComparison.Ordinal))
            .ShouldContain($"{FiredAssertions.Promise}: {rule}");
    }
}
