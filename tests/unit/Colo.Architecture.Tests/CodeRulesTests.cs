using System.Reflection;
using System.Text.RegularExpressions;

namespace Colo.Architecture.Tests;

/// <summary>Coding rules that a test can enforce.</summary>
public sealed partial class CodeRulesTests
{
    private const string ThreadStarter = "src/Colo.Blocks/BackgroundThread.cs";

    /// <summary>A simulator drives these with its own clock.</summary>
    private static readonly string[] TimedByTheirCaller =
        ["Colo.Blocks", "Colo.Nbd", "Colo.Qcow2", "Colo.Replication", "Colo.Control/Planning"];

    public static TheoryData<string> AllProjects => [.. Repository.Projects.Keys.Order(StringComparer.Ordinal)];

    public static TheoryData<string> AllProjectsButLinux =>
        [.. Repository.Projects.Keys.Where(r => r != "Colo.Linux").Order(StringComparer.Ordinal)];

    public static TheoryData<string> ProjectsWithoutAClock => [.. TimedByTheirCaller];

    [Theory, MemberData(nameof(AllProjectsButLinux))]
    public void Only_Colo_Linux_calls_into_C_or_is_unsafe(string project)
    {
        Lines(Repository.Projects[project], Native()).ShouldBeEmpty();
        Repository.Project(project).Descendants("AllowUnsafeBlocks").ShouldBeEmpty();
        const BindingFlags All =
            BindingFlags.Public | BindingFlags.NonPublic | BindingFlags.Static | BindingFlags.Instance | BindingFlags.DeclaredOnly;
        Repository.Assembly(project).GetTypes()
            .SelectMany(t => t.GetMethods(All))
            .Where(m => (m.Attributes & MethodAttributes.PinvokeImpl) != 0)
            .Select(m => $"{m.DeclaringType}.{m.Name}")
            .ShouldBeEmpty();
    }

    /// <summary>.NET's calls succeed even if fsync fails. Use FileSync.Flush of Colo.Linux.</summary>
    [Fact]
    public void No_call_of_NET_syncs_a_file() =>
        Lines(Path.Combine(Repository.Root, "src"), SilentSync()).ShouldBeEmpty();

    /// <summary>.NET's calls return false after an I/O error. Use Paths.Exists of Colo.Linux.</summary>
    [Fact]
    public void No_file_of_a_replica_counts_as_missing_after_an_error() =>
        Lines(Folder("Colo.Agent/Volumes"), SilentExists()).Concat(Lines(Folder("Colo.Fronts"), SilentExists())).ShouldBeEmpty();

    /// <summary>Use Cause.Of. The CSI drivers may read the details of their own errors.</summary>
    [Fact]
    public void No_message_quotes_the_exception_of_a_failed_call() =>
        Lines(Path.Combine(Repository.Root, "src"), RawFailure()).Where(line => !line.Contains("/Csi/", StringComparison.Ordinal))
            .ShouldAllBe(line => line.StartsWith("src/Colo.Contracts/Cause.cs", StringComparison.Ordinal));

    /// <summary>Thread.Start throws at a limit of the process, when its caller may have queued a request already.</summary>
    [Fact]
    public void Only_BackgroundThread_creates_threads() =>
        Lines(Path.Combine(Repository.Root, "src"), NewThread()).ShouldHaveSingleItem().ShouldStartWith(ThreadStarter);

    /// <summary>BackgroundThread pauses only if the real system has no thread left.</summary>
    [Theory, MemberData(nameof(ProjectsWithoutAClock))]
    public void Time_comes_from_the_TimeProvider_that_was_handed_in(string project) =>
        Lines(Folder(project), Clock()).Where(line => !line.StartsWith(ThreadStarter, StringComparison.Ordinal)).ShouldBeEmpty();

    /// <summary>
    /// Colo.Nbd may time its busy polling and its requests. No other decision depends on that, and the simulator uses no sockets.
    /// </summary>
    [Theory, MemberData(nameof(ProjectsWithoutAClock))]
    public void A_stopwatch_only_measures_sockets(string project) =>
        (project == "Colo.Nbd" ? [] : Lines(Folder(project), Watch())).ShouldBeEmpty();

    [Theory, MemberData(nameof(AllProjects))]
    public void No_name_says_only_that_something_is_managed_or_helped(string project) =>
        Repository.Assembly(project).GetTypes()
            .Where(t => t.Namespace?.StartsWith("Colo.", StringComparison.Ordinal) == true && VagueName().IsMatch(t.Name))
            .Select(t => t.FullName)
            .ShouldBeEmpty();

    [Fact]
    public void No_test_sleeps() =>
        Lines(Path.Combine(Repository.Root, "tests"), Sleep()).ShouldBeEmpty();

    [Fact]
    public void The_rules_would_see_a_violation()
    {
        // A pattern that matches nothing would pass for ever.
        Clock().IsMatch("DateTime.UtcNow").ShouldBeTrue();
        Clock().IsMatch("await Task.Delay(interval, token);").ShouldBeTrue();
        Clock().IsMatch("await Task.Delay(interval, timeProvider, token);").ShouldBeFalse();
        Clock().IsMatch("using CancellationTokenSource limit = new(HandshakeTimeout, time);").ShouldBeFalse();
        Watch().IsMatch("long start = Stopwatch.GetTimestamp();").ShouldBeTrue();
        Native().IsMatch("internal static unsafe class X").ShouldBeTrue();
        Native().IsMatch("[LibraryImport(\"libc\")]").ShouldBeTrue();
        SilentSync().IsMatch("RandomAccess.FlushToDisk(handle);").ShouldBeTrue();
        SilentSync().IsMatch("file.Flush(flushToDisk: true);").ShouldBeTrue();
        SilentSync().IsMatch("file.Flush(true);").ShouldBeTrue();
        SilentSync().IsMatch("file.Flush();").ShouldBeFalse();
        SilentExists().IsMatch("names.Where(File.Exists)").ShouldBeTrue();
        SilentExists().IsMatch("Paths.Exists(path)").ShouldBeFalse();
        VagueName().IsMatch("VolumeManager").ShouldBeTrue();
        VagueName().IsMatch("StringHelpers").ShouldBeTrue();
        VagueName().IsMatch("Quorum").ShouldBeFalse();
        Sleep().IsMatch("Thread" + ".Sleep(10);").ShouldBeTrue();
    }

    private static string Folder(string name) => Path.Combine(Repository.Root, "src", name);

    private static IEnumerable<string> Lines(string folder, Regex forbidden) =>
        Repository.CodeLines(folder).Where(l => forbidden.IsMatch(l.Code)).Select(l => $"{l.Where}: {l.Code.Trim()}");

    [GeneratedRegex(@"\bunsafe\b(?![.-])|\bDllImport\b|\bLibraryImport\b", RegexOptions.ExplicitCapture, 1000)]
    private static partial Regex Native();

    [GeneratedRegex(
        @"DateTime(Offset)?\.(Utc)?Now|DateTime\.Today|Environment\.TickCount|Thread\.Sleep"
        + @"|Task\.Delay\((?!.*\b\w*([tT]ime(Provider)?|[cC]lock)\b)",
        RegexOptions.ExplicitCapture,
        1000)]
    private static partial Regex Clock();

    [GeneratedRegex(@"\bFlushToDisk\b|\bflushToDisk:|\.Flush\(\s*true\b", RegexOptions.ExplicitCapture, 1000)]
    private static partial Regex SilentSync();

    [GeneratedRegex(@"\b(File|Directory|Path)\.Exists\b", RegexOptions.ExplicitCapture, 1000)]
    private static partial Regex SilentExists();

    [GeneratedRegex(@"GetBaseException\(\)\.Message|\bDebugException\b|\.Status\.Detail\b", RegexOptions.ExplicitCapture, 1000)]
    private static partial Regex RawFailure();

    [GeneratedRegex(@"\bStopwatch\b", RegexOptions.ExplicitCapture, 1000)]
    private static partial Regex Watch();

    [GeneratedRegex(@"\bnew Thread\(|\bThread\?? \w+ = new\(", RegexOptions.ExplicitCapture, 1000)]
    private static partial Regex NewThread();

    [GeneratedRegex(@"(Managers?|Helpers?|Utils?|Utility|Utilities)$", RegexOptions.ExplicitCapture, 1000)]
    private static partial Regex VagueName();

    [GeneratedRegex(@"\bThread\.Sleep\(", RegexOptions.ExplicitCapture, 1000)]
    private static partial Regex Sleep();
}
