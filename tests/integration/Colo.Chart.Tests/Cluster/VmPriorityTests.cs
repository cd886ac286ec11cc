using System.Globalization;
using Colo.Chart.Tests.Render;
using Colo.Testing;

namespace Colo.Chart.Tests.Cluster;

public sealed class VmPriorityTests(InstalledChart cluster)
{
    [Fact]
    public async Task VMs_get_a_class_below_the_critical_ones_that_no_other_namespace_can_use()
    {
        string[] values = ["--set", "vm.enabled=true,fullnameOverride=ranked"];
        (await ColoChart.TemplateAsync(ColoChart.Newest, values)).Single(m => m.Kind == "Deployment").Arguments
            .ShouldContain("--vm-priority-class=ranked-vm");
        await cluster.Admin.ApplyAsync(
            (await ColoChart.TryTemplateAsync(ColoChart.Newest, [.. values, "--show-only", "templates/vm-priority.yaml"])).EnsureSuccess());

        await Eventually.TrueAsync(
            async () => (await CreateAsync("default")).Error.Contains("only for the pods of VMs", StringComparison.Ordinal),
            "the policy refuses the class");
        double.Parse((await CreateAsync(ColoChart.Namespace)).EnsureSuccess(), CultureInfo.InvariantCulture).ShouldBe(1e9);

        Task<ToolResult> CreateAsync(string space) => cluster.Admin.RunAsync(
            "run", "ranked", "-n", space, "--image=pause", "--dry-run=server", "-o", "jsonpath={.spec.priority}",
            """--overrides={"spec": {"priorityClassName": "ranked-vm"}}""");
    }
}
