using System.Collections.Concurrent;
using System.Text.RegularExpressions;

namespace Colo.Architecture.Tests;

/// <summary>Every test and limit behind docs/security.md exists. SecurityEvidence.txt lists them.</summary>
public sealed class SecurityPageTests
{
    private static readonly string[] Evidence =
        File.ReadAllLines(Path.Combine(Repository.Root, "tests", "unit", "Colo.Architecture.Tests", "SecurityEvidence.txt"));

    private static readonly ConcurrentDictionary<string, string[]> Sources = new(StringComparer.Ordinal);

    public static TheoryData<string, string> Named =>
        new(Evidence.Where(line => line is [not '#', ..]).Select(line => line.Split('.')).Select(name => (name[0], name[1])));

    [Theory, MemberData(nameof(Named))]
    public void Every_listed_test_and_limit_exists(string type, string member)
    {
        string folder = Path.Combine(Repository.Root, type.EndsWith("Tests", StringComparison.Ordinal) ? "tests" : "src");
        Sources.GetOrAdd(folder, path => [.. Repository.SourceFiles(path).Select(File.ReadAllText)])
            .Where(text => text.Contains(type, StringComparison.Ordinal))
            .Any(text => Regex.IsMatch(text, $@"\b(class|record) {type}\b") && Regex.IsMatch(text, $@"\b{member}\b"))
            .ShouldBeTrue($"{type}.{member} is named in SecurityEvidence.txt but does not exist under {folder}");
    }

    [Fact]
    public void The_quota_of_the_page_is_that_of_the_sample_which_a_test_enforces()
    {
        string page = File.ReadAllText(Path.Combine(Repository.Root, "docs", "security.md"));
        string quota = page.Split("```yaml\n")[1].Split("```")[0];

        quota.ShouldContain("kind: ResourceQuota");
        File.ReadAllText(Path.Combine(Repository.Root, "config", "samples", "tenant-quota.yaml")).ShouldContain(quota + "---");
    }

    [Fact]
    public void The_list_is_read() => Named.Count.ShouldBeGreaterThan(30);
}
