using System.Text.Json.Nodes;
using Colo.Cli.Manifests;
using Colo.Contracts;
using Colo.Testing.Kube;
using Colo.Testing.Local;

namespace Colo.Crd.Tests;

/// <summary>The API server and <see cref="VmRules"/> agree on the spec of a ProtectedVirtualMachine.</summary>
public sealed class VmSpecTests(CrdFixture crd) : IAsyncLifetime
{
    private const string Minimal = "{'memory': '1Gi', 'disks': [{'name': 'root', 'volume': 'a'}]}";
    private const string Lockstep = "'protection': {'mode': 'Lockstep'}";

    private string vms = "";

    public async ValueTask InitializeAsync()
    {
        vms = $"/apis/colo.dev/v1alpha1/namespaces/{await crd.NewNamespaceAsync()}/protectedvirtualmachines";
        if (!(await crd.Server.SendAsync(HttpMethod.Get, "/apis/colo.dev/v1alpha1")).Body.ToJsonString()
            .Contains(ProtectedVirtualMachine.Plural, StringComparison.Ordinal))
        {
            await crd.Admin.OutputAsync("apply", "-f", Path.Combine(Built.Repository, "crds", "colo.dev_protectedvirtualmachines.yaml"));
            await crd.Admin.OutputAsync("wait", "--for=condition=Established", "crd/protectedvirtualmachines.colo.dev", "--timeout=60s");
        }
    }

    [Theory]
    [InlineData("{}")]
    [InlineData("{'memory': '1.5Gi', 'cpu': {'cores': 64, 'model': 'host'}}")]
    [InlineData("{'memory': 134217728, 'cpu': {'cores': 8}, 'protection': {'mode': 'Lockstep', 'suspended': true}}")]
    [InlineData("{'networks': [{'name': 'a', 'bridge': 'br0', 'mac': '52:54:00:77:00:10'}, {'name': 'b', 'bridge': 'br1'}]}")]
    [InlineData("{'networks': [{'name': 'a', 'networkAttachmentDefinition': 'lan', 'model': 'E1000'}]}")]
    [InlineData("{'networks': [{'name': 'a'}, {'name': 'b', 'networkAttachmentDefinition': 'lan'}]}")]
    [InlineData("{'serviceType': 'NodePort', 'networks': [{'name': 'a', 'ports': [{'port': 53}, {'port': 53, 'protocol': 'UDP'}]}]}")]
    [InlineData("{'guestOS': 'Windows', 'timeZone': 'Etc/GMT+1', 'firmware': 'Uefi', 'secureBoot': true, 'machineType': 'q35'}")]
    [InlineData("{'uuid': '564D0000-0000-0000-0000-00000000000a', 'serial': 'VMware-56 4d', 'tpm': true, 'firmwareVolume': 'b'}")]
    [InlineData("{'hardwareVersion': 3, 'disks': [{'name': 'a', 'volume': 'a', 'device': 'Pvscsi', 'slot': 7}]}")]
    [InlineData("{'disks': [{'name': 'firmware', 'volume': 'a', 'device': 'Ide'}]}")]
    public async Task A_valid_spec_is_accepted_with_the_defaults_of_the_code(string fields)
    {
        KubeAnswer created = await CreateAsync(fields);
        created.IsSuccess.ShouldBeTrue($"{created.Body}");
        VmRules.FaultsOf(Read(Spec(fields))).ShouldBeEmpty();
        VolumeDocument.ToJson(Read(created.Body["spec"]!)).ShouldBe(VolumeDocument.ToJson(Read(Spec(fields))));
        created.Body["status"].ShouldBeNull();
    }

    [Theory]
    [InlineData($"{{'cpu': {{'cores': 9}}, {Lockstep}}}", "cpu.cores", "at most 8 in mode Lockstep")]
    [InlineData($"{{'cpu': {{'model': 'host'}}, {Lockstep}}}", "cpu.model", "passthrough")]
    [InlineData("{'cpu': {'model': 'qemu64,+vmx'}}", "cpu.model", "should match")]
    [InlineData("{'memory': '1Mi'}", "memory", "from 16Mi to 1Ti")]
    [InlineData("{'disks': []}", "disks", "at least 1")]
    [InlineData("{'disks': [{'name': 'a', 'volume': 'v'}, {'name': 'b', 'volume': 'v'}]}", "disks", "different volumes")]
    [InlineData("{'networks': [{'name': 'a'}, {'name': 'b', 'bridge': 'b'}]}", "networks", "all have a bridge")]
    [InlineData("{'networks': [{'name': 'a'}, {'name': 'b'}]}", "networks", "at most one")]
    [InlineData("{'networks': [{'name': 'a', 'bridge': 'b', 'networkAttachmentDefinition': 'c'}]}", "networks", "not have both")]
    [InlineData("{'networks': [{'name': 'a', 'bridge': 'b', 'ports': [{'port': 1}]}, "
        + "{'name': 'b', 'bridge': 'b', 'ports': [{'port': 2}]}]}",
        "networks", "only one interface")]
    [InlineData("{'networks': [{'name': 'a', 'address': '192.0.2.1'}]}", "networks", "address on the pod network")]
    [InlineData("{'networks': [{'name': 'a', 'bridge': 'b', 'address': '192.0.2.010'}]}", "networks", "should match")]
    [InlineData("{'machineType': 'pc,accel=x'}", "machineType", "should match")]
    [InlineData("{'networks': [{'name': 'a', 'ports': [{'port': 22}, {'name': 'x', 'port': 22}]}]}", "networks", "repeat")]
    [InlineData("{'networks': [{'name': 'a', 'ports': [{'name': 'x', 'port': 1}, {'name': 'x', 'port': 2}]}]}", "networks", "repeat")]
    [InlineData("{'networks': [{'name': 'a', 'ports': [{'port': 65536}]}]}", "networks", "65535")]
    [InlineData("{'networks': [{'name': 'a', 'bridge': 'b'}, {'name': 'a', 'bridge': 'c'}]}", "networks", "different names")]
    [InlineData("{'networks': [{'name': 'a', 'networkAttachmentDefinition': 'other/lan'}]}", "networks", "should match")]
    [InlineData("{'protection': {'suspended': true}}", "protection.suspended", "needs mode Lockstep")]
    [InlineData("{'protection': {'checkpointInterval': '1ms'}}", "protection.checkpointInterval", "from 10ms to 1m")]
    [InlineData("{'hardwareVersion': 2, 'tpm': true}", "hardwareVersion", "must be 3")]
    [InlineData("{'hardwareVersion': 3, 'machineType': 'pc'}", "machineType", "a type of q35")]
    [InlineData("{'machineType': 'pc-q35-11.0'}", "machineType", "a type of q35")]
    [InlineData("{'secureBoot': true}", "secureBoot", "needs firmware Uefi")]
    [InlineData("{'timeZone': 'UTC'}", "timeZone", "needs guestOS Windows")]
    [InlineData("{'serial': 'a,b=c'}", "serial", "should match")]
    [InlineData("{'firmwareVolume': 'a'}", "firmwareVolume", "volume of a disk")]
    [InlineData("{'tpm': true, 'disks': [{'name': 'firmware', 'volume': 'a'}]}", "disks", "reserved")]
    [InlineData("{'tpm': true, 'disks': [{'name': 'a', 'volume': 'a', 'device': 'Ide'}]}", "disks", "only Sata")]
    [InlineData("{'firmware': 'Uefi', 'disks': [{'name': 'a', 'volume': 'a', 'device': 'LsiSas'}]}", "disks", "no driver")]
    [InlineData("{'disks': [{'name': 'a', 'volume': 'a', 'slot': 1}]}", "disks", "only with hardware version 3")]
    [InlineData("{'tpm': true, 'disks': [{'name': 'a', 'volume': 'a', 'slot': 1}, {'name': 'b', 'volume': 'b', 'slot': 1}]}",
        "disks", "share")]
    [InlineData("{'disks': [{'name': 'a', 'volume': 'a', 'replicas': 3}]}", "disks", "only with a size")]
    [InlineData("{'protection': {'mode': 'Lockstep'}, 'disks': [{'name': 'a', 'size': '1Gi', 'replicas': 3}]}", "disks", "mode Lockstep")]
    public async Task An_invalid_spec_is_rejected_with_the_reason(string fields, string path, string reason)
    {
        ShouldName(await CreateAsync(fields), path, reason);
        VmRules.FaultsOf(Read(Spec(fields))).ShouldHaveSingleItem().ShouldStartWith($"spec.{path}");
    }

    [Fact]
    public async Task A_device_of_the_node_is_rejected_with_the_reason() =>
        ShouldName(await CreateAsync("{'hostDevices': [{'name': 'gpu'}]}"), "hostDevices", "cannot move to another node");

    [Theory]
    [InlineData("cpu", "{'cores': 2}")]
    [InlineData("firmware", "'Uefi'")]
    [InlineData("memory", "'2Gi'")]
    [InlineData("disks", "[{'name': 'root', 'volume': 'a'}, {'name': 'data', 'volume': 'b'}]")]
    [InlineData("networks", "[{'name': 'a', 'bridge': 'br0'}]")]
    public async Task A_change_of_the_hardware_is_accepted_while_the_VM_runs(string field, string value)
    {
        await CreateAsync("{'hardwareVersion': 1}");
        (await PatchAsync("", $"{{'spec': {{'{field}': {value}}}}}")).IsSuccess.ShouldBeTrue();
    }

    [Theory]
    [InlineData("'cloudInit': {'secretName': 'init'}")]
    [InlineData("'firmware': 'Uefi'")]
    [InlineData("'disks': [{'name': 'root', 'volume': 'a', 'size': '1Gi'}]")]
    [InlineData("'disks': [{'name': 'root', 'volume': 'a', 'device': 'Sata'}]")]
    [InlineData("'networks': [{'name': 'a'}]")]
    public async Task An_edit_does_not_change_the_hardware_version_unnoticed(string field)
    {
        await CreateAsync("{'running': false}");
        Read(Spec($"{{{field}}}")).EffectiveHardwareVersion.ShouldBe(2);
        ShouldName(await PatchAsync("", $"{{'spec': {{{field}}}}}"), "hardwareVersion", "must be set");
        (await PatchAsync("", $"{{'spec': {{'hardwareVersion': 1, {field}}}}}")).IsSuccess.ShouldBeTrue();
    }

    [Fact]
    public async Task A_field_of_version_3_does_not_change_the_hardware_of_an_existing_VM_unnoticed()
    {
        await CreateAsync("{}");
        ShouldName(await PatchAsync("", "{'spec': {'guestOS': 'Windows'}}"), "hardwareVersion", "must be set");
        (await PatchAsync("", "{'spec': {'hardwareVersion': 3, 'guestOS': 'Windows'}}")).IsSuccess.ShouldBeTrue();
    }

    [Fact]
    public async Task A_VM_with_offloads_enters_lockstep_only_after_a_stop()
    {
        await CreateAsync("{}");
        await PatchAsync("/status", "{'status': {'record': {'machine': {'offloads': true}}}}");
        ShouldName(await PatchAsync("", $"{{'spec': {{{Lockstep}}}}}"), "protection.mode", "network offloads");
        (await PatchAsync("", $"{{'spec': {{'running': false, {Lockstep}}}}}")).IsSuccess.ShouldBeTrue();
        (await PatchAsync("", "{'spec': {'running': true}}")).IsSuccess.ShouldBeTrue();
    }

    [Fact]
    public async Task A_running_VM_may_lose_the_model_that_a_release_has_stored_as_its_default()
    {
        await CreateAsync("{'cpu': {'model': 'qemu64'}}");
        (await PatchAsync("", "{'spec': {'cpu': {'model': null}}}")).IsSuccess.ShouldBeTrue();
    }

    [Fact]
    public async Task The_status_gets_neither_the_defaults_nor_the_limits_of_the_spec()
    {
        const string status = "{'record':{'machine':{'cpu':{'cores':1000},'memory':'1','networks':[{'name':'NOT A NAME'}]}}}";
        await CreateAsync("{}");
        KubeAnswer written = await PatchAsync("/status", $"{{'status': {status}}}");
        JsonNode.DeepEquals(written.Body["status"], Json(status)).ShouldBeTrue($"{written.Body}");
    }

    [Fact]
    public async Task The_sample_is_accepted()
    {
        string sample = Path.Combine(Built.Repository, "config", "samples", "vm.yaml");
        VmSpec spec = VolumeManifest.Parse(await File.ReadAllTextAsync(sample)).Vms.ShouldHaveSingleItem().Spec;
        (await CreateAsync(VolumeDocument.ToJson(spec))).IsSuccess.ShouldBeTrue();
    }

    public ValueTask DisposeAsync()
    {
        GC.SuppressFinalize(this);
        return ValueTask.CompletedTask;
    }

    private Task<KubeAnswer> CreateAsync(string fields)
    {
        JsonObject vm = Given.Volume(Spec(fields).ToJsonString(), "vm");
        vm["kind"] = ProtectedVirtualMachine.KindName;
        return crd.Server.SendAsync(HttpMethod.Post, vms, vm);
    }

    private Task<KubeAnswer> PatchAsync(string subresource, string patch) =>
        crd.Server.SendAsync(HttpMethod.Patch, $"{vms}/vm{subresource}", Json(patch), "application/merge-patch+json");

    private static void ShouldName(KubeAnswer answer, string path, string reason)
    {
        $"{answer.Body}".ShouldNotContain("evaluating rule");
        answer.Causes.ShouldContain(
            cause => cause.StartsWith($"spec.{path}", StringComparison.Ordinal) && cause.Contains(reason, StringComparison.Ordinal),
            $"{answer.Body}");
    }

    private static JsonObject Spec(string fields)
    {
        JsonObject spec = Json(Minimal);
        foreach ((string name, JsonNode? value) in Json(fields))
        {
            spec[name] = value!.DeepClone();
        }

        return spec;
    }

    private static VmSpec Read(JsonNode spec) => VolumeDocument.FromJson<VmSpec>(spec.ToJsonString());

    private static JsonObject Json(string text) => JsonNode.Parse(text.Replace('\'', '"'))!.AsObject();
}
