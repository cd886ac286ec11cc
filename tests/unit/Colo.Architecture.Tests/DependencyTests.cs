using System.Reflection;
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

    /// <summary>The top folders of each project, from the top. A folder includes its subfolders. Files in the root are left out.</summary>
    private static readonly Dictionary<string, string[]> Layers = new(StringComparer.Ordinal)
    {
        ["Colo.Agent"] = ["Hosting", "Metrics Service", "Network", "Csi Volumes", "Cluster", "Checks Listeners Pools", "Options"],
        ["Colo.Backup"] =
            ["Hosting", "Service", "Uploads", "Retention", "Checks", "Restores Work", "Sources", "Options Restic", "Stores"],
        ["Colo.Cli"] =
        [
            "Imports", "VmSnapshots", "Backups Reports Ui Uploads", "Doctor Setup Shell Snapshots",
            "Nodes Restores Site Standbys VmAccess Vms Volumes", "Installation", "Manifests Output",
        ],
        ["Colo.Contracts"] = ["Standbys", "Snapshots", "Vms", "Certificates Fields Nodes Protocol Record"],
        ["Colo.Control"] = ["Forecast", "Vms", "Execution Snapshots", "Planning", "Agents"],
        ["Colo.Fronts"] = ["Guests Pods", "Links"],
        ["Colo.Kubernetes"] = ["Controllers", "Leadership Writing", "Client Informers", "Reading", "Requests", "Connection Objects"],
        ["Colo.Linux"] = ["Devices Network", "Native"],
        ["Colo.Nbd"] = ["Client", "Server", "Wire"],
        ["Colo.Operator"] =
        [
            "Hosting Crd", "Drills", "Standbys",
            "Schedules Backups Drains Site LostNodes DeadMounts Nodes Keepers Tls VmAccess ControlPlane", "Csi",
            "Snapshots Vms", "Volumes", "Cluster", "Options",
        ],
        ["Colo.Replication"] =
        [
            "Replica", "Primary", "Resync", "Verify", "Repair", "Secondary Serving", "Snapshots", "Checksums Peers",
            "Lineage Pacing SavedBlocks", "Digests Faults Terms",
        ],
        ["Colo.VmKeeper"] =
            ["Lockstep Migration", "Running", "Guest Memory", "Instance Reader", "Firmware", "Access Disks Networks", "Qemu"],
    };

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

    [Theory, MemberData(nameof(AllProjects))]
    public void The_folders_of_a_project_form_no_cycle_and_use_no_layer_above_them(string project)
    {
        FolderReference[] references = FolderReferences(project);
        string[][] layers = [.. Layers.GetValueOrDefault(project, []).Select(layer => layer.Split(' '))];
        int LayerOf(string folder) => Array.FindIndex(layers, layer => layer.Contains(folder));

        FolderGraph.InCycles(references).ShouldBeEmpty();
        references.Where(one => LayerOf(one.From) < 0 || LayerOf(one.To) < 0).ShouldBeEmpty("list each new folder in Layers");
        references.Where(one => LayerOf(one.To) < LayerOf(one.From)).ShouldBeEmpty();
    }

    [Fact]
    public void The_search_finds_calls_and_constants_and_a_cycle_through_them()
    {
        FolderReference[] references = FolderReferences("Colo.Replication");
        FolderReference back = new("Lineage", "Replica", "ActivityLog", "Replica");

        references.ShouldContain(new FolderReference("Primary", "Lineage", "PrimaryReplica", "ReplicaLineage"));
        FolderReferences("Colo.Operator").ShouldContain(one => one.From == "Csi" && one.Used == "EventReason");
        FolderGraph.InCycles([.. references, back]).ShouldContain(one => one.From == "Primary" && one.To == "Lineage");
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

    private static FolderReference[] FolderReferences(string project) => FolderGraph.Read(
        Repository.Projects[project], Repository.SourceFiles(Repository.Projects[project]), Repository.Assembly(project).Location);

    private static IEnumerable<string> References(string project) =>
        Repository.Assembly(project).GetReferencedAssemblies().Select(r => r.Name!);
}
