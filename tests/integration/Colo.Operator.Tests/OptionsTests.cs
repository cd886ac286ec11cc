using Colo.Hosting;
using Colo.Operator.Options;

namespace Colo.Operator.Tests;

public sealed class OptionsTests
{
    private static readonly Dictionary<string, string> NoEnvironment = [];

    private static OperatorOptions Read(params string[] arguments) => OperatorOptions.Command().Read(arguments, NoEnvironment);

    [Fact]
    public void The_command_line_overrides_the_environment()
    {
        Dictionary<string, string> environment = new() { ["COLO_OPERATOR_WORKERS"] = "7", ["COLO_OPERATOR_DELETION_GRACE"] = "90s" };
        OperatorOptions options = OperatorOptions.Command().Read(["--namespace", "colo", "--workers=9"], environment);
        options.Workers.ShouldBe(9);
        options.DeletionGrace.ShouldBe(TimeSpan.FromSeconds(90));
        options.WatchNamespaces.ShouldBeEmpty();
        options.LeaderElect.ShouldBeTrue();
        options.Identity.ShouldNotBeEmpty();
    }

    [Fact]
    public void An_unknown_argument_is_refused() =>
        Should.Throw<OptionsException>(() => Read("--worker", "3")).Message.ShouldContain("--worker");

    [Fact]
    public void Every_mistake_is_named_at_once()
    {
        OptionsException e = Should.Throw<OptionsException>(() => Read(
            "--namespace=Colo", "--workers=0", "--leader-lease=1s", "--metrics-listen=8080", "--tls-key-file=/nowhere/key"));
        e.Faults.Select(f => f.Split(':')[0]).ShouldBe(
            [
                "--namespace", "--metrics-listen", "--leader-lease", "--workers", "--tls-key-file",
                "--tls-certificate-file, --tls-key-file, --tls-ca-file",
            ],
            ignoreOrder: true);
    }

    [Fact]
    public void The_socket_for_the_sidecar_switches_the_built_in_provisioner_off()
    {
        Read("--namespace=colo", "--csi").RunsProvisioner.ShouldBeTrue();
        Read("--namespace=colo", "--csi", "--csi-socket=/tmp/csi.sock").RunsProvisioner.ShouldBeFalse();
    }

    [Fact]
    public void The_CSI_driver_needs_an_operator_that_watches_its_own_namespace() =>
        Should.Throw<OptionsException>(() => Read("--namespace=colo", "--csi", "--watch-namespaces=vms")).Message
            .ShouldContain("--watch-namespaces must include it");

    [Theory]
    [InlineData("http://guests:9542")]
    [InlineData("nbds://guests")]
    [InlineData("nbds://guests:9542/disk")]
    public void The_address_of_guests_is_a_host_and_a_port(string address) =>
        Should.Throw<OptionsException>(() => Read("--namespace=colo", "--guest-tcp", $"--guest-address={address}")).Message
            .ShouldContain("nbds://HOST:PORT");

    [Fact]
    public void Namespaces_are_a_list_and_guest_tcp_alone_says_true()
    {
        OperatorOptions options = Read("--namespace", "colo", "--watch-namespaces", "vms, db", "--guest-tcp");
        options.WatchNamespaces.ShouldBe(["vms", "db"]);
        options.GuestTcp.ShouldBeTrue();
    }
}
