using System.Collections.Concurrent;
using System.Text.RegularExpressions;

namespace Colo.Architecture.Tests;

/// <summary>Every test and limit that docs/security.md names exists.</summary>
public sealed partial class SecurityPageTests
{
    private static readonly string Page = File.ReadAllText(Path.Combine(Repository.Root, "docs", "security.md"));
    private static readonly ConcurrentDictionary<string, string[]> Sources = new(StringComparer.Ordinal);

    public static TheoryData<string, string> Named =>
        new(Names().Matches(Page).Select(m => (m.Groups["type"].Value, m.Groups["member"].Value)).Distinct());

    [Theory, MemberData(nameof(Named))]
    public void Every_name_on_the_page_exists(string type, string member)
    {
        string folder = Path.Combine(Repository.Root, type.EndsWith("Tests", StringComparison.Ordinal) ? "tests" : "src");
        Sources.GetOrAdd(folder, path => [.. Repository.SourceFiles(path).Select(File.ReadAllText)])
            .Where(text => text.Contains(type, StringComparison.Ordinal))
            .Any(text => Regex.IsMatch(text, $@"\b(class|record) {type}\b") && Regex.IsMatch(text, $@"\b{member}\b"))
            .ShouldBeTrue($"{type}.{member} is named in docs/security.md but does not exist under {folder}");
    }

    [Fact]
    public void The_search_finds_the_names_on_the_page() => Named.Count.ShouldBeGreaterThan(30);

    [GeneratedRegex(@"`(?<type>[A-Z]\w+)\.(?<member>[A-Z]\w+)`", RegexOptions.ExplicitCapture, 1000)]
    private static partial Regex Names();
}
