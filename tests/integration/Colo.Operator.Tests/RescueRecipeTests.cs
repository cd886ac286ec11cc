using System.Security.Cryptography;
using Colo.Operator.Tests.Kit;
using Colo.Testing;
using Colo.Testing.Kube;
using Colo.Testing.Local;

namespace Colo.Operator.Tests;

/// <summary>Runs the commands of "From a file on a node" in docs/filling.md.</summary>
public sealed class RescueRecipeTests(KubeApiServerFixture kube) : ClusterTest(kube)
{
    protected override IReadOnlyList<string> Letters => [];

    [Fact, Trait("Run", "rare")]
    public async Task A_file_reaches_both_copies_of_a_new_volume_through_its_unix_socket()
    {
        await HostNodesAsync("a", "b");
        await HostOperatorAsync();
        byte[] image = [.. RandomNumberGenerator.GetBytes(1 << 20), .. new byte[14 << 20], .. RandomNumberGenerator.GetBytes(1 << 20)];
        await File.WriteAllBytesAsync(Cluster.File("image.raw"), image);
        string page = await File.ReadAllTextAsync(Path.Combine(Built.Repository, "docs", "filling.md"));
        string[] blocks = [.. page.Split("### From a file on a node")[1].Split("```sh").Skip(1).Select(rest => rest.Split("```")[0])];

        string uri = (await RunAsync(blocks[0], "SIZE=16Mi", $"NODE={Cluster.Node("b")}")).Trim().Split('\n')[^1];
        uri.ShouldStartWith("nbd+unix://");
        (await RunAsync(blocks[1], $"FILE={Cluster.File("image.raw")}", $"URI={uri}")).ShouldContain("Images are identical.");

        (await Cluster.StatusAsync("rescued", "currentPrimary")).ShouldBe(Cluster.Node("b"));
        foreach (string letter in new[] { "a", "b" })
        {
            string copy = Directory.GetFiles(Cluster[letter].PoolDirectory, "disk.raw", SearchOption.AllDirectories).ShouldHaveSingleItem();
            (await Tool.RunAsync("cmp", copy, Cluster.File("image.raw"))).EnsureSuccess();
        }
    }

    private async Task<string> RunAsync(string commands, params string[] variables)
    {
        string kubectl =
            $"{await KubePrograms.PathOfAsync("kubectl")} --kubeconfig {Cluster.Server.AdminKubeconfig} -n {Cluster.Namespace}";
        string[] arguments = [.. variables, "bash", "-euc", $"kubectl() {{ {kubectl} \"$@\"; }}\n{commands}"];
        return (await Tool.RunAsync("env", arguments)).EnsureSuccess();
    }
}
