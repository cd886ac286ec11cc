using Colo.Agent.Options;
using Colo.Hosting;

namespace Colo.Agent.Tests;

public class OptionsTests
{
    private static readonly Dictionary<string, string> NoEnvironment = [];
    private static readonly string[] Minimal = ["--node-name", "a", "--pool", "default=/tmp/p"];

    private static AgentOptions Read(params string[] arguments) => AgentOptions.Command().Read(arguments, NoEnvironment);

    private static IReadOnlyList<string> Faults(params string[] arguments)
    {
        try
        {
            Read([.. Minimal, .. arguments]);
            return [];
        }
        catch (OptionsException e)
        {
            return e.Faults;
        }
    }

    [Fact]
    public void Node_and_pool_are_enough() => Faults().ShouldBeEmpty();

    [Fact]
    public void Options_of_every_kind_are_read()
    {
        AgentOptions options = Read(
            [
                .. Minimal, "--tls-agent-names=a,b", "--max-volumes", "7", "--pool", "fast=/f", "--log-format", "json",
                "--peer-timeout", "1500ms",
            ]);
        options.Tls.AgentNames.ShouldBe(["a", "b"]);
        options.Limits.MaxVolumes.ShouldBe(7);
        options.Limits.PeerTimeout.ShouldBe(TimeSpan.FromSeconds(1.5));
        options.Pools.ShouldBe(new Dictionary<string, string> { ["default"] = "/tmp/p", ["fast"] = "/f" }, ignoreOrder: true);
        options.LogFormat.ShouldBe("json");
    }

    [Fact]
    public void An_unknown_argument_is_refused_by_name() => Faults("--nod-name", "a")[0].ShouldContain("--nod-name");

    [Theory]
    [InlineData("--node-name: expected 1-242 of [a-zA-Z0-9.-], not 'a b'", "--node-name=a b")]
    [InlineData("--pool fast: expected an absolute path, not 'relative'", "--pool=fast=relative")]
    [InlineData("--pool: NAME=VALUE, each name once, not 'default=/tmp/p', '/other'", "--pool=/other")]
    [InlineData("--socket-directory: expected an absolute path, not 'relative'", "--socket-directory=relative")]
    [InlineData("--grpc-listen: expected IP:port or unix:/path with a port of 0-65535, not '127.0.0.1'", "--grpc-listen=127.0.0.1")]
    [InlineData("--grpc-listen: expected IP:port or unix:/path with a port of 0-65535, not 'unix:relative'", "--grpc-listen=unix:relative")]
    [InlineData(
        "--replication-listen: expected IP:port or unix:/path with a port of 0-65535, not '127.0.0.1:70000'",
        "--replication-listen=127.0.0.1:70000")]
    [InlineData("--metrics-listen: expected IP:port with a port of 0-65535, not 'unix:/m'", "--metrics-listen=unix:/m")]
    [InlineData("--max-volumes: a number from 1 to 4096, not '0'", "--max-volumes=0")]
    [InlineData("--log-format: text or json, not 'xml'", "--log-format=xml")]
    [InlineData(
        "--tls-certificate-file, --tls-key-file, --tls-ca-file: all three, or none, or --tls-directory", "--tls-key-file=/dev/null")]
    [InlineData("--tls-certificate-file: no file at '/nowhere/tls.crt'", "--tls-directory=/nowhere")]
    [InlineData("--kubernetes: auto, true or false, not 'maybe'", "--kubernetes=maybe")]
    [InlineData("--kubeconfig: no file at '/nowhere'", "--kubeconfig=/nowhere")]
    [InlineData("--advertise-ip (or POD_IP): expected an IP address, not 'node-a'", "--advertise-ip=node-a")]
    [InlineData("--grpc-advertise: expected host:port, not 'node-a'", "--grpc-advertise=node-a")]
    [InlineData("--guest-tls: auto, required or none, not 'maybe'", "--guest-tls=maybe")]
    [InlineData("--guest-tls: required needs --tls-directory", "--guest-tls=required")]
    [InlineData("--guest-socket-group: expected a numeric group ID, not 'kvm'", "--guest-socket-group=kvm")]
    [InlineData("--guest-socket-mode: expected an octal mode from 0600 to 0666, not '0770'", "--guest-socket-mode=0770")]
    [InlineData("--guest-socket-mode: expected an octal mode from 0600 to 0666, not '0060'", "--guest-socket-mode=0060")]
    public void A_value_that_is_not_allowed_names_its_option_and_what_is_allowed(string expected, string argument)
    {
        string[] others = [.. Minimal[..2].Where(_ => !argument.StartsWith("--node-name", StringComparison.Ordinal)), .. Minimal[2..]];
        OptionsException refused = Should.Throw<OptionsException>(() => Read([.. others, argument]));
        refused.Faults.ShouldContain(expected);
    }

    [Fact]
    public void A_duration_out_of_range_is_refused_with_its_bounds() =>
        Faults("--kubernetes-timeout", "5ms").ShouldContain(
            f => f.StartsWith("--kubernetes-timeout: ", StringComparison.Ordinal) && f.Contains("from 100ms to 1m, not '5ms'"));

    [Fact]
    public void The_command_line_overrides_the_environment_which_overrides_pod_variables()
    {
        Dictionary<string, string> pod = new()
        {
            ["NODE_NAME"] = "node-7", ["POD_IP"] = "10.1.2.3", ["POD_NAMESPACE"] = "colo", ["COLO_AGENT_KUBERNETES_NAMESPACE"] = "other",
            ["COLO_AGENT_POOL"] = "default=/tmp/p,fast=/f",
        };
        AgentOptions options = AgentOptions.Command().Read([], pod);
        options.NodeName.ShouldBe("node-7");
        options.AdvertiseIp.ShouldBe("10.1.2.3");
        options.KubernetesNamespace.ShouldBe("other");
        options.Pools["fast"].ShouldBe("/f");

        AgentOptions.Command().Read(["--node-name", "named"], pod).NodeName.ShouldBe("named");
    }

    [Fact]
    public void Single_TLS_files_override_the_TLS_directory()
    {
        AgentTlsOptions tls = new() { Directory = "/etc/tls", CaFile = "/ca.pem" };
        (tls.IsEnabled, tls.CertificatePath, tls.KeyPath, tls.CaPath).ShouldBe((true, "/etc/tls/tls.crt", "/etc/tls/tls.key", "/ca.pem"));
        new AgentTlsOptions().IsEnabled.ShouldBeFalse();
    }

    [Theory]
    [InlineData("", "127.0.0.1:9541", "10.1.2.3", "127.0.0.1:9541")]
    [InlineData("", "0.0.0.0:9541", "10.1.2.3", "10.1.2.3:9541")]
    [InlineData("", "[::]:9541", "fd00::7", "[fd00::7]:9541")]
    [InlineData("", "0.0.0.0:9541", "", "0.0.0.0:9541")]
    [InlineData("node-a:0", "0.0.0.0:9541", "10.1.2.3", "node-a:9541")]
    [InlineData("node-a:80", "0.0.0.0:9541", "10.1.2.3", "node-a:80")]
    public void The_advertised_address_is_one_that_peers_can_connect_to(string configured, string bound, string nodeIp, string expected) =>
        AdvertisedAddress.Of(configured, System.Net.IPEndPoint.Parse(bound), nodeIp).ShouldBe(expected);

    [Fact]
    public void A_socket_directory_too_long_for_a_unix_socket_is_refused_at_start() =>
        Faults("--socket-directory", "/" + new string('d', 60))
            .ShouldContain(f => f.StartsWith("--socket-directory: at most ", StringComparison.Ordinal));
}
