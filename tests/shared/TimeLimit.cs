using System.Globalization;
using System.Runtime.CompilerServices;

namespace Colo.Testing;

/// <summary>
/// Limits the time of each test, so that a hung test fails under its own name and the others still report their results.
/// Directory.Build.props makes [Fact] and [Theory] refer to the attributes in here.
/// </summary>
internal static class TimeLimit
{
    /// <summary>eng/test.sh sets the variable. Without it, a test has no limit.</summary>
    private static readonly int Milliseconds =
        1000 * int.Parse(Environment.GetEnvironmentVariable("COLO_SECONDS_PER_TEST") ?? "0", CultureInfo.InvariantCulture);

#if NEEDS_ROOT
    private const bool ProjectNeedsRoot = true;
#else
    private const bool ProjectNeedsRoot = false;
#endif

    private static string? SkipReason(bool needsRoot) => needsRoot && !Environment.IsPrivilegedProcess ? "needs root" : null;

    [AttributeUsage(AttributeTargets.Method)]
    internal sealed class FactAttribute : Xunit.FactAttribute
    {
        public FactAttribute([CallerFilePath] string? sourceFilePath = null, [CallerLineNumber] int sourceLineNumber = -1)
            : base(sourceFilePath, sourceLineNumber) => (Timeout, NeedsRoot) = (Milliseconds, ProjectNeedsRoot);

        /// <summary>Without root, the test is skipped before its class or a fixture is created.</summary>
        public bool NeedsRoot
        {
            get;
            set => (field, Skip) = (value, SkipReason(value));
        }
    }

    [AttributeUsage(AttributeTargets.Method)]
    internal sealed class TheoryAttribute : Xunit.TheoryAttribute
    {
        public TheoryAttribute([CallerFilePath] string? sourceFilePath = null, [CallerLineNumber] int sourceLineNumber = -1)
            : base(sourceFilePath, sourceLineNumber) => (Timeout, NeedsRoot) = (Milliseconds, ProjectNeedsRoot);

        /// <summary>Without root, the test is skipped before its class or a fixture is created.</summary>
        public bool NeedsRoot
        {
            get;
            set => (field, Skip) = (value, SkipReason(value));
        }
    }
}
