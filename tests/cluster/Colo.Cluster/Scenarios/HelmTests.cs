using Colo.Cluster.Lab;

namespace Colo.Cluster.Scenarios;

/// <summary>Changes of the release, while PostgreSQL commits on a claim.</summary>
public sealed class HelmTests(KubeCluster cluster) : Scenario(cluster)
{
    [Fact]
    public Task Claim_whose_keepers_are_replaced_while_helm_waits() => WithoutErrorsAsync(async (claim, client) =>
    {
        IReadOnlyList<Pod> former = await Cluster.PodsAsync("keeper");
        await UpgradeAndWaitAsync($"image.tag={await Cluster.OtherTagAsync()}");

        IReadOnlyList<Pod> keepers = await Cluster.PodsAsync("keeper");
        keepers.Count(pod => pod.IsReady).ShouldBe(Cluster.Nodes.Count);
        keepers.Select(pod => pod.Name).Intersect(former.Select(pod => pod.Name), StringComparer.Ordinal).ShouldBeEmpty();

        // The next agent gets the device from the new keeper.
        Node node = await claim.NodeAsync();
        await client.WaitForCommitsAsync();
        await KubeCluster.RunAsync("kubectl", "delete", "pod", (await Cluster.PodsAsync("agent")).Single(p => p.Node == node.Name).Name);
        await Cluster.HealthyAsync();
    });

    /// <summary>With FROM, the release starts with the certificates that an older chart has created.</summary>
    [Fact]
    public Task Claim_whose_upgraded_release_keeps_its_authority() => WithoutErrorsAsync(async (claim, _) =>
    {
        string before = await AuthorityAsync("ca", "managed-ca");
        await KubeCluster.RunAsync(
            "helm", "upgrade", ClusterSettings.Release, ClusterSettings.Chart, "--reset-then-reuse-values",
            "--set", $"image.tag={await Cluster.OtherTagAsync()}", "--wait", "--timeout=220s");
        (await AuthorityAsync("managed-ca")).ShouldBe(before);

        string certificate = (await claim.NodeAsync()).PathOf("/run/colo/tls/tls.crt");
        File.Move(certificate, certificate + ".former", overwrite: true);
        await Poll.UntilAsync("the agent has a new certificate", () => Task.FromResult(File.Exists(certificate) ? null : "none"));
        File.Delete(certificate + ".former");
    });

    /// <summary>The certificate in the first of these Secrets that exists.</summary>
    private static async Task<string> AuthorityAsync(params string[] suffixes)
    {
        foreach (string suffix in suffixes)
        {
            string found = await KubeCluster.RunAsync(
                "kubectl", "get", "secret", $"{ClusterSettings.Release}-{suffix}", "--ignore-not-found", @"-o=jsonpath={.data.tls\.crt}");
            if (found.Length > 0)
            {
                return found;
            }
        }

        throw new InvalidOperationException("the release has no CA");
    }

    private static Task<string> UpgradeAndWaitAsync(string assignment) => KubeCluster.RunAsync(
        "helm", "upgrade", ClusterSettings.Release, ClusterSettings.Chart, "--reuse-values", "--set", assignment,
        "--wait", "--timeout=220s");

    private async Task WithoutErrorsAsync(Func<Claim, DatabaseClient, Task> change)
    {
        await using DatabaseClient client = new(Cluster.Nodes);
        Claim claim = await ClaimAsync(DatabaseClient.Server);
        await client.WaitForCommitsAsync();

        await change(claim, client);

        await claim.WaitProtectedAsync();
        await client.WaitForCommitsAsync();
        client.Errors.ShouldBe(0);
        await client.VerifyAsync(await claim.NodeAsync());
        Measurements.Add("longest pause", client.LongestPause);
    }
}
