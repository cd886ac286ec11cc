using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Operator.Options;
using Colo.Operator.Vms;
using Colo.Testing;

namespace Colo.Operator.Tests.Vms;

public sealed class VmPodManifestTests
{
    [Theory]
    [InlineData("auto", "", "", true, false)]
    [InlineData("tcg", "", "", false, true)]
    [InlineData("kvm", "example.com/kvm", "", false, true)]
    [InlineData("auto", "example.com/kvm", "example.com/tun", false, false)]
    public void A_pod_is_privileged_only_for_KVM_without_a_device_plugin(
        string accelerator, string kvm, string tun, bool isPrivileged, bool mountsTun)
    {
        JsonNode spec = Pod(new() { Accelerator = accelerator, KvmResource = kvm, TunResource = tun })["spec"]!;
        foreach (JsonNode container in new[] { spec["initContainers"]![0]!, spec["containers"]![0]! })
        {
            ((bool?)container["securityContext"]!["privileged"] ?? false).ShouldBe(isPrivileged);
            container["volumeMounts"]!.AsArray().Any(mount => (string?)mount!["mountPath"] == "/dev/net/tun").ShouldBe(mountsTun);
            container["resources"]!["limits"]!.AsObject().Select(limit => limit.Key)
                .ShouldBe(new[] { "memory", (string?)container["name"] == "qemu" ? kvm : "", tun }.Where(name => name.Length > 0));
        }
    }

    [Theory]
    [InlineData("", null)]
    [InlineData("example.com/kvm", "SETUID SETGID NET_ADMIN")]
    public void With_KVM_the_keeper_can_only_change_the_network_and_its_user(string resource, string? ofQemu)
    {
        JsonNode spec = Pod(new() { Accelerator = "kvm", KvmResource = resource })["spec"]!;

        (CapabilitiesOf("initContainers"), CapabilitiesOf("containers")).ShouldBe(("SETUID SETGID NET_ADMIN", ofQemu));

        string? CapabilitiesOf(string list) => spec[list]![0]!["securityContext"]!["capabilities"]?["add"] is JsonArray names
            ? string.Join(' ', names.Select(name => (string?)name))
            : null;
    }

    [Theory]
    [InlineData("""{"privileged": true}""", true)]
    [InlineData("""{"capabilities": {"drop": ["ALL"], "add": ["SETUID", "SETGID"]}}""", true)]
    [InlineData("""{"capabilities": {"drop": ["ALL"], "add": ["NET_ADMIN"]}}""", false)]
    [InlineData("""{"capabilities": {"drop": ["ALL"]}}""", false)]
    public void A_keeper_is_upgraded_only_in_a_pod_that_lets_it_change_the_user(string securityContext, bool fits)
    {
        JsonNode pod = Pod(new());
        pod["spec"]!["initContainers"]![0]!["securityContext"] = JsonNode.Parse(securityContext);

        pod.Deserialize<VmPod>(JsonSerializerOptions.Web)!.FitsCurrentKeeper.ShouldBe(fits);
    }

    [Fact]
    public void Networks_of_Multus_come_from_the_namespace_of_the_VM_and_need_no_host_network()
    {
        JsonNode pod = Pod(new());
        ((string?)pod["metadata"]!["annotations"]!["k8s.v1.cni.cncf.io/networks"]).ShouldBe("tenant/lan@net1,tenant/dmz@net2");
        ((bool?)pod["spec"]!["hostNetwork"]).ShouldBe(false);
    }

    [Fact]
    public void A_pod_mounts_only_its_own_directory_which_is_outside_that_of_the_sockets() =>
        Pod(new())["spec"]!["volumes"]!.AsArray().Select(volume => (string?)volume!["hostPath"]!["path"])
            .ShouldBe(["/run/colo/sockets-vms/01234567-1", "/run/colo/sockets-vms/01234567-1/qemu"]);

    [Fact]
    public async Task The_container_of_QEMU_survives_SIGTERM_and_ends_with_its_code_and_errors()
    {
        using TempDirectory sockets = new();
        string[] command =
        [
            .. Pod(new() { SocketDirectory = Path.Combine(sockets.Path, "sockets") })["spec"]!["containers"]![0]!["command"]!
                .AsArray().Select(a => (string)a!),
        ];
        Directory.CreateDirectory(command[^1]);
        await File.WriteAllTextAsync(
            Path.Combine(command[^1], "command"), "ln -s ../other exit-code; kill -TERM $PPID; echo no such CPU >&2; exit 3");
        ToolResult ended = await Tool.RunAsync(command[0], command[1..]);
        (ended.ExitCode, ended.Error.Trim()).ShouldBe((3, "no such CPU"));
        File.Exists(Path.Combine(command[^1], "../other")).ShouldBeFalse("root must follow no link that QEMU has left");
    }

    private static JsonNode Pod(VmOptions options)
    {
        VmMachine machine = new()
        {
            Networks =
                [new() { Name = "a", NetworkAttachmentDefinition = "lan" }, new() { Name = "b", NetworkAttachmentDefinition = "dmz" }],
        };
        ObjectMetadata vm = new() { Name = "erp", Namespace = "tenant", Uid = "0123456789" };
        return new VmPodManifest(options, vm, new() { Node = "a", Token = 1 }, machine).ToJson(isSecondary: false, nodeUid: null);
    }
}
