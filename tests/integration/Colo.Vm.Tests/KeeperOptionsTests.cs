using Colo.VmKeeper;

namespace Colo.Vm.Tests;

public sealed class KeeperOptionsTests
{
    private const string Machine = """
        {"memory": "1Gi", "disks": [{"name": "root", "volume": "v", "uid": "u1"}],
         "networks": [{"name": "lan", "bridge": "br0", "mac": "52:54:00:00:00:01"}]}
        """;

    [Theory]
    [InlineData("root", "root,file=x")]
    [InlineData("u1", "u1,x=y")]
    [InlineData("br0", "br0 netns 1")]
    [InlineData(":01", ":01,x=y")]
    [InlineData("{", "")]
    public void A_machine_that_could_add_arguments_is_rejected(string valid, string hostile)
    {
        FaultsOf(Machine).ShouldBeEmpty();
        FaultsOf(Machine.Replace(valid, hostile, StringComparison.Ordinal)).ShouldNotBeEmpty();
    }

    private static IEnumerable<string> FaultsOf(string machine) =>
        new KeeperOptions { SocketDirectory = "/s", VmUid = "vm", Token = 1, Machine = machine }.Faults();
}
