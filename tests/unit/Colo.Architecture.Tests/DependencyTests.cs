using System.Reflection;
using System.Text.RegularExpressions;
using NetArchTest.Rules;

namespace Colo.Architecture.Tests;

/// <summary>Enforces the table of src/README.md. References point down, and the two planes meet only in the shared projects.</summary>
public sealed class DependencyTests
{
    private static readonly Dictionary<string, string[]> Allowed = new(StringComparer.Ordinal)
    {
        ["Colo.Blocks"] = [],
        ["Colo.Linux"] = ["Colo.Blocks"],
        ["Colo.Nbd"] = ["Colo.Blocks"],
        ["Colo.Fuse"] = ["Colo.Blocks", "Colo.Linux"],
        ["Colo.Keeper"] = ["Colo.Blocks", "Colo.Linux"],
        ["Colo.Qcow2"] = ["Colo.Blocks", "Colo.Linux"],
        ["Colo.Replication"] = ["Colo.Contracts", "Colo.Blocks", "Colo.Linux"],
        ["Colo.Fronts"] = ["Colo.Contracts", "Colo.Blocks", "Colo.Linux", "Colo.Nbd", "Colo.Replication"],
        ["Colo.Contracts"] = ["Colo.Linux"],
        ["Colo.Csi"] = [],
        ["Colo.Hosting"] = ["Colo.Contracts"],
        ["Colo.Agent"] =
            ["Colo.Hosting", "Colo.Contracts", "Colo.Csi", "Colo.Blocks", "Colo.Linux", "Colo.Fuse", "Colo.Nbd", "Colo.Qcow2",
                "Colo.Replication", "Colo.Fronts", "Colo.Kubernetes"],
        ["Colo.VmKeeper"] = ["Colo.Hosting", "Colo.Contracts", "Colo.Blocks", "Colo.Linux", "Colo.Nbd"],
        ["Colo.Backup"] = ["Colo.Hosting", "Colo.Contracts", "Colo.Blocks", "Colo.Linux", "Colo.Nbd"],
        ["Colo.Control"] = ["Colo.Contracts", "Colo.Blocks"],
        ["Colo.Kubernetes"] = ["Colo.Contracts"],
        ["Colo.Cli"] = ["Colo.Contracts", "Colo.Control", "Colo.Kubernetes", "Colo.Linux"],
        ["Colo.Operator"] = ["Colo.Hosting", "Colo.Contracts", "Colo.Control", "Colo.Kubernetes", "Colo.Csi", "Colo.Linux"],
    };

    /// <summary>These projects receive their dependencies. Only executables compose them.</summary>
    private static readonly string[] Libraries =
        ["Colo.Blocks", "Colo.Linux", "Colo.Nbd", "Colo.Fuse", "Colo.Qcow2", "Colo.Replication", "Colo.Contracts", "Colo.Control",
            "Colo.Kubernetes", "Colo.Csi", "Colo.Fronts"];

    /// <summary>The layers of src/Colo.Operator/README.md, from the top. A folder includes its subfolders.</summary>
    private static readonly string[][] OperatorLayers =
    [
        ["Hosting", "Crd"],
        ["Schedules", "Backups", "Drains", "Site", "LostNodes", "DeadMounts", "Nodes", "Keepers", "Tls", "VmAccess", "ControlPlane"],
        ["Csi"],
        ["Snapshots", "Vms"],
        ["Volumes"],
        ["Cluster"],
        ["Options"],
    ];

    /// <summary>For each top folder of the operator, the other top folders that its code references.</summary>
    private static readonly Lazy<Dictionary<string, string[]>> OperatorReferences = new(ReadOperatorReferences);

    public static TheoryData<string> AllProjects => [.. Repository.Projects.Keys.Order(StringComparer.Ordinal)];

    public static TheoryData<string> LibraryProjects => [.. Libraries];

    [Theory, MemberData(nameof(AllProjects))]
    public void A_project_references_only_what_it_may_call(string project)
    {
        Allowed.ShouldContainKey(project, "list the allowed references of each new project here");
        Repository.ProjectReferences(project).Except(Allowed[project], StringComparer.Ordinal).ShouldBeEmpty();
    }

    [Theory, MemberData(nameof(AllProjects))]
    public void No_type_reaches_into_a_project_that_it_may_not_call(string project)
    {
        string[] forbidden = [.. Allowed.Keys.Except([project, .. Allowed[project]], StringComparer.Ordinal)];
        NetArchTest.Rules.TestResult result = Types.InAssembly(Repository.Assembly(project))
            .That().ResideInNamespaceStartingWith("Colo.")
            .ShouldNot().HaveDependencyOnAny(forbidden)
            .GetResult();
        result.IsSuccessful.ShouldBeTrue($"{string.Join(", ", result.FailingTypeNames ?? [])} -> one of {string.Join(", ", forbidden)}");
    }

    [Fact]
    public void No_folder_of_the_operator_references_a_layer_above_it()
    {
        static int LayerOf(string folder) => Array.FindIndex(OperatorLayers, layer => layer.Contains(folder));
        OperatorReferences.Value.Keys.ShouldBe(OperatorLayers.SelectMany(layer => layer), ignoreOrder: true);
        OperatorReferences.Value["Volumes"].ShouldContain("Cluster", "the search finds references");
        OperatorReferences.Value
            .SelectMany(from => from.Value.Where(to => LayerOf(to) < LayerOf(from.Key)), (from, to) => $"{from.Key} -> {to}")
            .ShouldBeEmpty();
    }

    [Fact]
    public void The_folders_of_the_operator_form_no_cycle()
    {
        Dictionary<string, string[]> left = new(OperatorReferences.Value, StringComparer.Ordinal);
        while (left.Keys.FirstOrDefault(folder => !left[folder].Any(left.ContainsKey)) is { } lowest)
        {
            left.Remove(lowest);
        }

        left.Select(from => $"{from.Key} -> {string.Join(", ", from.Value.Where(left.ContainsKey))}").ShouldBeEmpty();
    }

    [Fact]
    public async Task A_restore_audits_direct_and_indirect_packages()
    {
        Testing.ToolResult settings = await Testing.Tool.RunAsync(
            "dotnet", "msbuild", Repository.Projects["Colo.Agent"], "-getProperty:NuGetAudit,NuGetAuditMode");

        settings.EnsureSuccess().ShouldMatch("\"NuGetAudit\": \"true\",\\s+\"NuGetAuditMode\": \"all\"");
    }

    [Fact]
    public void The_dependency_search_matches_exact_names()
    {
        PredicateList types = Types.InAssembly(Repository.Assembly("Colo.Linux")).That().HaveDependencyOn("Colo.Blocks");
        types.GetTypes().Select(t => t.Name).ShouldContain("RawFile");
        Types.InAssembly(Repository.Assembly("Colo.Linux")).That().HaveDependencyOn("Colo.Block").GetTypes().ShouldBeEmpty();
    }

    [Theory, MemberData(nameof(LibraryProjects))]
    public void A_library_does_not_compose(string project)
    {
        string[] composition = ["Microsoft.Extensions.DependencyInjection", "Microsoft.Extensions.Hosting", "Microsoft.Extensions.Options",
            "Microsoft.Extensions.Configuration"];
        References(project).Where(r => composition.Any(c => r.StartsWith(c, StringComparison.Ordinal))).ShouldBeEmpty();
    }

    [Fact]
    public void Blocks_needs_nothing_but_the_base_class_library() =>
        References("Colo.Blocks").ShouldAllBe(r => r.StartsWith("System.", StringComparison.Ordinal) || r == "netstandard");

    [Fact]
    public void Planning_does_no_IO_and_looks_at_no_clock()
    {
        string[] planning = [.. Repository.SourceFiles(Path.Combine(Repository.Projects["Colo.Control"], "Planning"))
            .Select(Path.GetFileNameWithoutExtension)!];
        NetArchTest.Rules.TestResult result = Types.InAssembly(Repository.Assembly("Colo.Control"))
            .That().HaveNameMatching($"^({string.Join('|', planning)})$")
            .ShouldNot().HaveDependencyOnAny(
                "System.IO.File", "System.IO.Directory", "System.IO.FileStream", "System.Net", "System.Diagnostics.Process",
                "System.Diagnostics.Stopwatch", "System.TimeProvider", "System.Threading.Thread", "System.Threading.Timer")
            .GetResult();
        result.IsSuccessful.ShouldBeTrue(string.Join(", ", result.FailingTypeNames ?? []));
    }

    /// <summary>Reads the sources, because the compiler leaves no trace of a constant's type.</summary>
    private static Dictionary<string, string[]> ReadOperatorReferences()
    {
        Dictionary<string, string> code = Directory.EnumerateDirectories(Repository.Projects["Colo.Operator"])
            .Where(folder => Repository.SourceFiles(folder).Any())
            .ToDictionary(folder => Path.GetFileName(folder), f => string.Join('\n', Repository.CodeLines(f).Select(line => line.Code)));
        return code.ToDictionary(
            from => from.Key,
            from => code.Keys.Where(to => to != from.Key && Regex.IsMatch(from.Value, $@"\bOperator\.{to}\b")).ToArray());
    }

    private static IEnumerable<string> References(string project) =>
        Repository.Assembly(project).GetReferencedAssemblies().Select(r => r.Name!);
}
