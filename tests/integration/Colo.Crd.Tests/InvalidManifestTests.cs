using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Testing.Kube;

namespace Colo.Crd.Tests;

public sealed class InvalidManifestTests(CrdFixture crd)
{
    [Theory]
    [InlineData("{}", "spec.size: Required value")]
    [InlineData("{'size': 'big'}", "spec.size: Invalid value: \"big\": spec.size in body should match")]
    [InlineData("{'size': '20GB'}", "spec.size: Invalid value: \"20GB\"")]
    [InlineData("{'size': '1e9'}", "spec.size: Invalid value: \"1e9\"")]
    [InlineData("{'size': '-1Gi'}", "spec.size: Invalid value: \"-1Gi\"")]
    [InlineData("{'size': -4096}", "spec.size: Invalid value: -4096: spec.size in body should be greater than or equal to 0")]
    [InlineData("{'size': 4096.5}", "spec.size: Invalid value")]
    [InlineData("{'size': true}", "spec.size: Invalid value")]
    [InlineData("{'size': '99999999999999999999'}", "spec.size: Invalid value")]
    [InlineData("{'size': '1Gi', 'replicas': 4}",
        "spec.replicas: Invalid value: 4: spec.replicas in body should be less than or equal to 3")]
    [InlineData(
        "{'size': '1Gi', 'mode': 'Fast'}",
        "spec.mode: Unsupported value: \"Fast\": supported values: \"HighAvailability\", \"MicroCheckpoint\", \"Colo\"")]
    [InlineData("{'size': '1Gi', 'mode': 'colo'}", "spec.mode: Unsupported value: \"colo\"")]
    [InlineData("{'size': '1Gi', 'mode': ''}", "spec.mode: Unsupported value: \"\"")]
    [InlineData("{'size': '1Gi', 'mode': 1}", "spec.mode: Invalid value")]
    [InlineData("{'size': '1Gi', 'storagePool': 'Fast Disks'}", "spec.storagePool: Invalid value: \"Fast Disks\"")]
    [InlineData("{'size': '1Gi', 'storagePool': ''}", "spec.storagePool: Invalid value: \"\"")]
    [InlineData(
        "{'size': '1Gi', 'storagePool': 'a0123456789012345678901234567890123456789012345678901234567890123'}", "spec.storagePool: ")]
    [InlineData("{'size': '1Gi', 'placement': 'node-a'}", "spec.placement: Invalid value: \"string\"")]
    [InlineData("{'size': '1Gi', 'placement': {'topologyKey': ''}}", "spec.placement.topologyKey: Invalid value: \"\"")]
    [InlineData("{'size': '1Gi', 'placement': {'topologyKey': 'no spaces'}}", "spec.placement.topologyKey: Invalid value: \"no spaces\"")]
    [InlineData(
        "{'size': '1Gi', 'placement': {'nodeSelector': {'disk': 1}}}", "spec.placement.nodeSelector.disk: Invalid value: \"integer\"")]
    [InlineData("{'size': '1Gi', 'placement': {'nodeSelector': ['disk=ssd']}}", "spec.placement.nodeSelector: Invalid value: \"array\"")]
    [InlineData("{'size': '1Gi', 'placement': {'primaryNode': 'Node_A'}}", "spec.placement.primaryNode: Invalid value: \"Node_A\"")]
    [InlineData("{'size': '1Gi', 'placement': {'secondaryNode': 'node b'}}", "spec.placement.secondaryNode: Invalid value: \"node b\"")]
    [InlineData(
        "{'size': '1Gi', 'buffer': {'medium': 'Tape'}}",
        "spec.buffer.medium: Unsupported value: \"Tape\": supported values: \"Memory\", \"Disk\"")]
    [InlineData("{'size': '1Gi', 'buffer': {'sizeLimit': 'half'}}", "spec.buffer.sizeLimit: Invalid value: \"half\"")]
    [InlineData("{'size': '1Gi', 'buffer': {'sizeLimit': -1}}", "spec.buffer.sizeLimit: Invalid value: -1")]
    [InlineData("{'size': '1Gi', 'buffer': {'onFull': 'Panic'}}", "spec.buffer.onFull: Unsupported value: \"Panic\"")]
    [InlineData("{'size': '1Gi', 'checkpoint': {'interval': '30'}}", "spec.checkpoint.interval: Invalid value: \"30\"")]
    [InlineData("{'size': '1Gi', 'checkpoint': {'interval': 30}}", "spec.checkpoint.interval: Invalid value: \"integer\"")]
    [InlineData("{'size': '1Gi', 'checkpoint': {'interval': '-3s'}}", "spec.checkpoint.interval: Invalid value: \"-3s\"")]
    [InlineData("{'size': '1Gi', 'checkpoint': {'interval': '1d'}}", "spec.checkpoint.interval: Invalid value: \"1d\"")]
    [InlineData("{'size': '1Gi', 'checkpoint': {'quiesce': 'Sync'}}", "spec.checkpoint.quiesce: Unsupported value: \"Sync\"")]
    [InlineData("{'size': '1Gi', 'failover': {'policy': 'Sometimes'}}", "spec.failover.policy: Unsupported value: \"Sometimes\"")]
    [InlineData(
        "{'size': '1Gi', 'failover': {'recoveryPoint': 'Yesterday'}}", "spec.failover.recoveryPoint: Unsupported value: \"Yesterday\"")]
    [InlineData("{'size': '1Gi', 'failover': {'heartbeatTimeout': 'soon'}}", "spec.failover.heartbeatTimeout: Invalid value: \"soon\"")]
    [InlineData("{'size': '1Gi', 'failover': {'replaceAfter': 'soon'}}", "spec.failover.replaceAfter: Invalid value: \"soon\"")]
    [InlineData("{'size': '1Gi', 'resync': {'maxBytesPerSecond': -1}}", "spec.resync.maxBytesPerSecond: Invalid value: -1")]
    [InlineData("{'size': '1Gi', 'resync': {'maxBytesPerSecond': '1Mi'}}", "spec.resync.maxBytesPerSecond: Invalid value: \"string\"")]
    [InlineData("{'size': '1Gi', 'verify': {'interval': 'weekly'}}", "spec.verify.interval: Invalid value: \"weekly\"")]
    [InlineData("{'size': '1Gi', 'verify': {'maxBytesPerSecond': -1}}", "spec.verify.maxBytesPerSecond: Invalid value: -1")]
    [InlineData("{'size': '1Gi', 'source': {'url': 'http://a/b', 'pvc': 'old'}}", "spec.source: ")]
    [InlineData("{'size': '1Gi', 'source': {'url': 'file:///etc/passwd'}}", "spec.source.url: Invalid value")]
    [InlineData("{'size': '1Gi', 'source': {'nbd': 'nbd+unix:///?socket=/run/a'}}", "spec.source.nbd: Invalid value")]
    [InlineData("{'size': '1Gi', 'source': {'volume': 'other/disk'}}", "spec.source.volume: Invalid value")]
    [InlineData("{'size': '1Gi', 'source': {'url': ''}}", "spec.source.url: Invalid value: \"\"")]
    public async Task The_schema_refuses_it_and_names_the_field(string spec, string says)
    {
        KubeAnswer answer = await crd.CreateAsync("default", Given.Volume(spec), dryRun: true);
        answer.IsSuccess.ShouldBeFalse(answer.Body.ToJsonString());
        answer.Causes.ShouldContain(c => c.StartsWith(says, StringComparison.Ordinal), string.Join('\n', answer.Causes));
    }

    [Theory]
    [InlineData("Disk_1")]
    [InlineData("disk.1")]
    [InlineData("a0123456789012345678901234567890123456789012345678901234567890123")]
    public async Task A_name_that_is_not_a_valid_export_name_is_rejected(string name)
    {
        KubeAnswer answer = await crd.CreateAsync("default", Given.Volume("{'size': '1Gi'}", name), dryRun: true);
        answer.IsSuccess.ShouldBeFalse();
        answer.Causes.ShouldContain(c => c.StartsWith("metadata.name: ", StringComparison.Ordinal), string.Join('\n', answer.Causes));
    }

    [Fact]
    public async Task A_volume_without_a_spec_is_refused()
    {
        JsonObject volume = Given.Volume("{}");
        volume.Remove("spec");
        (await crd.CreateAsync("default", volume, dryRun: true)).Causes
            .ShouldContain(c => c.StartsWith("spec: Required value", StringComparison.Ordinal));
    }

    [Theory]
    [MemberData(nameof(OnlyRules))]
    public async Task CEL_and_VolumeRules_both_reject_it(string spec, string path)
    {
        KubeAnswer answer = await crd.CreateAsync("default", Given.Volume(spec), dryRun: true);
        answer.IsSuccess.ShouldBeFalse();

        // Kubernetes 1.34 also names the type of the value.
        answer.Causes.Select(c => c.Replace("\"object\": ", "", StringComparison.Ordinal))
            .ShouldBe(VolumeRules.All.Where(r => !r.Holds(Spec(spec))).Select(r => $"spec.{r.Path}: Invalid value: {r.Message}"));
        answer.Causes.ShouldContain(c => c.StartsWith($"spec.{path}: ", StringComparison.Ordinal));
    }

    /// <summary>BoundsTests covers the rules that come from attributes.</summary>
    [Fact]
    public void Every_handwritten_rule_is_broken_by_one_of_these_manifests()
    {
        HashSet<VolumeRule> broken = [.. OnlyRules.SelectMany(row => VolumeRules.All.Where(r => !r.Holds(Spec(row.Data.Item1))))];
        IEnumerable<(string, string)> generated = SpecField.All.SelectMany(f => f.Limits, (f, limit) => (f.Path, limit.Message));
        VolumeRules.All.Except(broken).Select(r => (r.Path, r.Message)).Except(generated).ShouldBeEmpty();
    }

    public static TheoryData<string, string> OnlyRules => new()
    {
        { "{'size': '0'}", "size" },
        { "{'size': 0}", "size" },
        { "{'size': '1000'}", "size" },
        { "{'size': 4097}", "size" },
        { "{'size': '1.0001Gi'}", "size" },
        { "{'size': '65Ti'}", "size" },
        { "{'size': '1Gi', 'placement': {'primaryNode': 'a', 'secondaryNode': 'a'}}", "placement.secondaryNode" },
        { "{'size': '1Gi', 'buffer': {'sizeLimit': '1Mi'}}", "buffer.sizeLimit" },
        { "{'size': '1Gi', 'buffer': {'sizeLimit': 4194303}}", "buffer.sizeLimit" },
        { "{'size': '1Gi', 'buffer': {'sizeLimit': '65Gi'}}", "buffer.sizeLimit" },
        { "{'size': '1Gi', 'checkpoint': {'interval': '50ms'}}", "checkpoint.interval" },
        { "{'size': '1Gi', 'failover': {'heartbeatTimeout': '499ms'}}", "failover.heartbeatTimeout" },
        { "{'size': '1Gi', 'failover': {'heartbeatTimeout': '5m1s'}}", "failover.heartbeatTimeout" },
        { "{'size': '1Gi', 'failover': {'replaceAfter': '29s'}}", "failover.replaceAfter" },
        { "{'size': '1Gi', 'verify': {'interval': '59s'}}", "verify.interval" },
        { "{'size': '1Gi', 'replicas': 1, 'mode': 'Colo'}", "replicas" },
        { "{'size': '1Gi', 'replicas': 1, 'checkpoint': {'interval': '0s'}}", "replicas" },
        { "{'size': '1Gi', 'mode': 'Colo', 'failover': {'recoveryPoint': 'LatestWrite'}}", "failover.recoveryPoint" },
        { "{'size': '1Gi', 'mode': 'MicroCheckpoint', 'checkpoint': {'interval': '0'}}", "checkpoint.interval" },
        { "{'size': '1Gi', 'source': {'url': 'http://a/b', 'volume': 'old'}}", "source" },
        { "{'size': '1Gi', 'source': {'pvc': 'old', 'checksum': 'sha256:" + new string('0', 64) + "'}}", "source.checksum" },
        { "{'size': '1Gi', 'source': {'pvc': 'old', 'format': 'raw'}}", "source.format" },
        { "{'size': '1Gi', 'source': {'pvc': 'old', 'snapshot': 'monday'}}", "source.snapshot" },
        { "{'size': '1Gi', 'source': {'pvc': 'old', 'secretName': 'login'}}", "source.secretName" },
        { "{'size': '1Gi', 'source': {'pvc': 'old', 'upload': true}}", "source.upload" },
    };

    private static ReplicatedVolumeSpec Spec(string json) =>
        JsonNode.Parse(json.Replace('\'', '"')).Deserialize<ReplicatedVolumeSpec>(VolumeDocument.JsonOptions)!;
}
