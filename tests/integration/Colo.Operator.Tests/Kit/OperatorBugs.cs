using System.Text.RegularExpressions;

namespace Colo.Operator.Tests.Kit;

/// <summary>The operator survives an exception of a controller, so only its log shows the bug.</summary>
internal static partial class OperatorBugs
{
    public static void ShouldShowNoBug(this string log) => Unexpected().Matches(log).Select(line => line.Value).Take(3).ShouldBeEmpty();

    /// <summary>The runtime's exceptions, except those that a dead or slow peer causes.</summary>
    [GeneratedRegex(
        @"(reconcile of \S+ (failed \(attempt \d+\)|continues without a feature that failed)|failed outside a reconcile, and restarts"
        + @"|a change handler failed) +System\.(?!IO\.|Net\.|Timeout|ObjectDisposed|\S*Canceled).*",
        RegexOptions.ExplicitCapture, 10_000)]
    private static partial Regex Unexpected();
}
