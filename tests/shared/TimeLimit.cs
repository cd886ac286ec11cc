using System.Globalization;
using System.Runtime.CompilerServices;
using Xunit.Sdk;
using Xunit.v3;

namespace Colo.Testing;

/// <summary>
/// Limits the time of each test, so that a hung test fails under its own name and the others still report their results.
/// xunit abandons such a test, so it need not observe its token. The limit includes the constructor and the disposal of its class.
/// Directory.Build.props makes [Fact] and [Theory] refer to the attributes in here.
/// </summary>
internal static class TimeLimit
{
#if NEEDS_ROOT
    private const bool ProjectNeedsRoot = true;
#else
    private const bool ProjectNeedsRoot = false;
#endif

    private static string? SkipReason(bool needsRoot) => needsRoot && !Environment.IsPrivilegedProcess ? "needs root" : null;

    /// <summary>eng/test.sh sets the variables. Without them, a test has no limit unless it sets its own Timeout.</summary>
    private static IFactAttribute WithLimit(IFactAttribute fact, IXunitTestMethod method)
    {
        bool isShort = fact.SourceFilePath?.Contains("/tests/unit/", StringComparison.Ordinal) == true && !method.Traits.ContainsKey("Run");
        string? seconds = Environment.GetEnvironmentVariable(isShort ? "COLO_SECONDS_PER_UNIT_TEST" : "COLO_SECONDS_PER_TEST");
        int milliseconds = 1000 * int.Parse(seconds ?? "0", CultureInfo.InvariantCulture);
        ((Xunit.FactAttribute)fact).Timeout = fact.Timeout > 0 ? fact.Timeout : milliseconds;
        return fact;
    }

    [AttributeUsage(AttributeTargets.Method)]
    [XunitTestCaseDiscoverer(typeof(LimitedFactDiscoverer))]
    internal sealed class FactAttribute : Xunit.FactAttribute
    {
        public FactAttribute([CallerFilePath] string? sourceFilePath = null, [CallerLineNumber] int sourceLineNumber = -1)
            : base(sourceFilePath, sourceLineNumber) => NeedsRoot = ProjectNeedsRoot;

        /// <summary>Without root, the test is skipped before its class or a fixture is created.</summary>
        public bool NeedsRoot
        {
            get;
            set => (field, Skip) = (value, SkipReason(value));
        }
    }

    [AttributeUsage(AttributeTargets.Method)]
    [XunitTestCaseDiscoverer(typeof(LimitedTheoryDiscoverer))]
    internal sealed class TheoryAttribute : Xunit.TheoryAttribute
    {
        public TheoryAttribute([CallerFilePath] string? sourceFilePath = null, [CallerLineNumber] int sourceLineNumber = -1)
            : base(sourceFilePath, sourceLineNumber) => NeedsRoot = ProjectNeedsRoot;

        /// <summary>Without root, the test is skipped before its class or a fixture is created.</summary>
        public bool NeedsRoot
        {
            get;
            set => (field, Skip) = (value, SkipReason(value));
        }
    }

    /// <summary>The limit depends on the traits of the method and its class, which an attribute cannot see.</summary>
    internal sealed class LimitedFactDiscoverer : FactDiscoverer
    {
        public override ValueTask<IReadOnlyCollection<IXunitTestCase>> Discover(
            ITestFrameworkDiscoveryOptions discoveryOptions, IXunitTestMethod testMethod, IFactAttribute factAttribute) =>
            base.Discover(discoveryOptions, testMethod, WithLimit(factAttribute, testMethod));
    }

    internal sealed class LimitedTheoryDiscoverer : TheoryDiscoverer
    {
        public override ValueTask<IReadOnlyCollection<IXunitTestCase>> Discover(
            ITestFrameworkDiscoveryOptions discoveryOptions, IXunitTestMethod testMethod, IFactAttribute factAttribute) =>
            base.Discover(discoveryOptions, testMethod, WithLimit(factAttribute, testMethod));
    }
}
