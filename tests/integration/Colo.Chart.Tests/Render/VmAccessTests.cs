namespace Colo.Chart.Tests.Render;

public sealed class VmAccessTests
{
    [Theory]
    [InlineData("vm.accessApi=auto", true)]
    [InlineData("vm.accessApi=false", false)]
    [InlineData("vm.enabled=false", false)]
    [InlineData("vm.enabled=false,vm.accessApi=true", true)]
    [InlineData("operator.replicas=0", false)]
    [InlineData("rbac.create=false", false)]
    public async Task The_API_is_registered_only_if_an_operator_can_serve_it(string value, bool isServed)
    {
        IReadOnlyList<Manifest> all = await ColoChart.TemplateAsync(ColoChart.Newest, "--set", $"vm.enabled=true,{value}");

        all.Any(manifest => manifest.Kind == "APIService").ShouldBe(isServed);
        all.Single(manifest => manifest.Kind == "Deployment").Container["env"]!.AsArray()
            .Any(variable => (string?)variable!["name"] == "COLO_OPERATOR_VM_ACCESS_LISTEN").ShouldBe(isServed);
    }
}
