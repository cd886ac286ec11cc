using System.Text.Json;
using Colo.Operator.Vms.Room;

namespace Colo.Operator.Tests.Vms;

public sealed class SizedPodTests
{
    [Theory]
    [InlineData("250m", 0.25)]
    [InlineData("1536Mi", 1536.0 * 1024 * 1024)]
    [InlineData("2G", 2e9)]
    [InlineData("129e6", 129e6)]
    [InlineData("1e2147483647", 1L << 50)]
    [InlineData("8Ei", 1L << 50)]
    public void Any_quantity_is_read_at_once(string text, double amount) => SizedPod.Amount(text).ShouldBe(amount, tolerance: 1e-9);

    [Theory]
    [InlineData("'containers': [R1}, R2}]", 3)]
    [InlineData("'containers': [R1}], 'initContainers': [R2}]", 2)]
    [InlineData("'containers': [R2}], 'initContainers': [R1, 'restartPolicy': 'Always'}]", 3)]
    [InlineData("'containers': [{}], 'initContainers': [R1, 'restartPolicy': 'Always'}, R2}]", 3)]
    [InlineData("'containers': [R1}], 'resources': {'requests': {'cpu': '4'}}, 'overhead': {'cpu': '1'}", 5)]
    public void A_pod_counts_as_its_kubelet_counts_it(string spec, double cpus)
    {
        string json = $"{{'spec': {{{spec}}}}}"
            .Replace("R1", "{'resources': {'requests': {'cpu': '1'}}", StringComparison.Ordinal)
            .Replace("R2", "{'resources': {'requests': {'cpu': '2'}}", StringComparison.Ordinal);

        JsonSerializer.Deserialize<SizedPod>(json.Replace('\'', '"'), JsonSerializerOptions.Web)!.Request("cpu").ShouldBe(cpus);
    }
}
