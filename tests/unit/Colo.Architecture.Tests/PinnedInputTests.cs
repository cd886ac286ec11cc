using System.Text.Json.Nodes;
using System.Text.RegularExpressions;

namespace Colo.Architecture.Tests;

/// <summary>The inputs of CI and of a release cannot change without a commit.</summary>
public sealed class PinnedInputTests
{
    private const string WithDigest = "@sha256:[0-9a-f]{64}$";

    private static readonly string[] ProjectFolders = [.. Find(@"""(?<value>[^""]+)[\\/][^""\\/]+\.csproj""", "ColoOperator.sln")
        .Select(folder => folder.Replace('\\', '/'))];

    [Fact]
    public void Each_project_has_a_lock_file()
    {
        ProjectFolders.ShouldContain("src/Colo.Agent");
        ProjectFolders.Where(folder => !File.Exists(LockFile(folder))).ShouldBeEmpty("Run `make locks`.");
    }

    [Fact]
    public void No_library_belongs_to_a_later_framework()
    {
        LockedPackages()
            .Where(package => IsMatch(package.Name, @"^(System|Microsoft\.(AspNetCore|Bcl|Extensions|Win32))\."))
            .Where(package => Version.Parse(package.Version.Split('-')[0]).Major > Environment.Version.Major)
            .ShouldBeEmpty();
    }

    [Fact]
    public void No_locked_package_has_a_version_that_the_SDK_selects()
    {
        LockedPackages()
            .Where(package => IsMatch(package.Name, @"^Microsoft\.(NET\.ILLink|DotNet\.ILCompiler|(NETCore|AspNetCore)\.App)"))
            .ShouldBeEmpty("A locked restore would fail with any other SDK.");
    }

    [Fact]
    public void Each_action_is_pinned_by_commit() =>
        ShouldAllMatch(Find(@"^[ -]*uses: *(?<value>\S+)", Workflows()), @"^\./|@[0-9a-f]{40}$");

    [Fact]
    public void Each_container_of_a_workflow_is_pinned_by_digest() =>
        ShouldAllMatch(Find(@"^ *(image|container): *(?<value>\S+)", Workflows()), WithDigest);

    [Fact]
    public void Each_image_of_others_in_the_chart_is_pinned_by_digest() =>
        ShouldAllMatch(Find(@"^[ -]*image: *(?<value>[^\s{#]+)", FilesIn("charts", "*.yaml")), WithDigest);

    [Fact]
    public void Each_image_in_the_Dockerfile_is_pinned_by_digest()
    {
        string[] stages = ["scratch", .. Find(@"^FROM .* AS (?<value>\S+)$", "Dockerfile")];
        IEnumerable<string> images = Find(@"(^FROM (--\S+ )*|--from=)(?<value>\S+)", "Dockerfile")
            .Select(image => image[0] == '$' ? Find($"^ARG {image.Trim('$', '{', '}')}=(?<value>.*)", "Dockerfile").Single() : image);

        ShouldAllMatch([.. images.Except(stages, StringComparer.Ordinal)], WithDigest);
    }

    [Fact]
    public void The_Dockerfile_builds_with_the_container_and_the_SDK_of_the_release()
    {
        string container = Find(@"image: (?<value>\S+)", ".github/workflows/release.yml").Single();
        string sdk = Find(@"""version"": ""(?<value>[0-9.]+)"", ""rollForward"": ""disable""", "eng/release/sdk.json").Single();

        Find("^ARG BUILD_IMAGE=(?<value>.*)", "Dockerfile").Single().ShouldEndWith(container);
        Find("^ARG SDK_IMAGE=(?<value>.*)", "Dockerfile").Single().ShouldContain($":{sdk}@");
    }

    [Fact]
    public void Each_conda_package_of_the_release_has_a_build_and_a_hash() =>
        ShouldAllMatch(Find("^(?<value>[^#\n].*)", "eng/release/conda.lock"), @"^(helm|syft) \S+ \S+ \S+ [0-9a-f]{64}$");

    [Fact]
    public void No_script_names_a_server_of_Debian()
    {
        string[] scripts = ["Dockerfile", "Makefile", .. Workflows(), .. FilesIn("eng", "*.sh"), .. FilesIn("tests/cluster", "*.sh")];

        Find(@"(?<value>\S*debian\.(org|net)\S*)", scripts).ShouldBeEmpty("Use eng/debian-mirror.sh.");
    }

    private static string LockFile(string folder) => Path.Combine(Repository.Root, folder, "packages.lock.json");

    private static IEnumerable<(string Name, string Version)> LockedPackages() => (
        from folder in ProjectFolders
        from framework in JsonNode.Parse(File.ReadAllText(LockFile(folder)))!["dependencies"]!.AsObject()
        from package in framework.Value!.AsObject()
        where package.Value!["resolved"] is not null
        select (package.Key, (string)package.Value!["resolved"]!)).Distinct();

    private static string[] Workflows() => FilesIn(".github", "*.y*ml");

    private static string[] FilesIn(string folder, string names) =>
    [
        .. Directory.EnumerateFiles(Path.Combine(Repository.Root, folder), names, SearchOption.AllDirectories)
            .Where(path => !path.Contains("/node_modules/", StringComparison.Ordinal)),
    ];

    /// <summary>Returns the group `value` of each match in the files.</summary>
    private static string[] Find(string pattern, params string[] files) =>
    [
        .. from file in files
           let text = File.ReadAllText(Path.Combine(Repository.Root, file))
           from match in Regex.Matches(text, pattern, RegexOptions.Multiline | RegexOptions.ExplicitCapture, Regex.InfiniteMatchTimeout)
           select match.Groups["value"].Value,
    ];

    private static bool IsMatch(string text, string pattern) =>
        Regex.IsMatch(text, pattern, RegexOptions.ExplicitCapture, Regex.InfiniteMatchTimeout);

    private static void ShouldAllMatch(string[] values, string pattern)
    {
        values.ShouldNotBeEmpty();
        values.Where(value => !IsMatch(value, pattern)).ShouldBeEmpty();
    }
}
