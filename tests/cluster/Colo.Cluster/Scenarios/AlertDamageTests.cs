using System.Diagnostics;
using System.Globalization;
using Colo.Cluster.Lab;
using Colo.Testing.Disks;

namespace Colo.Cluster.Scenarios;

/// <summary>Changes blocks behind the agents while a pod uses the claim, and follows the runbooks.</summary>
public sealed class AlertDamageTests(KubeCluster cluster) : Scenario(cluster)
{
    private const int LostOffset = 1 << 20;
    private const string Content = "seq 1000000 | head -c 4M";
    private const string Read = "dd if=/data iflag=direct status=none";
    private const string LostRange = "4096 bytes at offset 1048576";

    [Fact]
    public async Task Alert_for_damaged_blocks()
    {
        Claim claim = await ClaimAsync("exec sleep infinity", "Block");
        await claim.NodeAsync();
        await InPodAsync(claim, $"{Content} | dd of=/data bs=1M iflag=fullblock oflag=direct conv=fsync");
        try
        {
            await DamageOneCopyAsync(claim);
            await DamageBothCopiesAsync(claim);
        }
        finally
        {
            await Cluster.Kubectl.OutputAsync("uncordon", "-l", "kubernetes.io/os");
            await Cluster.Kubectl.OutputAsync("label", "nodes", "--all", "colo.dev/excluded-");
        }
    }

    private async Task DamageOneCopyAsync(Claim claim)
    {
        string node = await claim.FieldAsync("status.currentPrimary");
        await using OnCall onCall = await OnCall.StartAsync();
        string metric = $$"""colo_pool_repaired_blocks_total{node="{{node}}"}""";
        string count = ((await onCall.Prometheus.QueryAsync(metric)).ShouldNotBeNull() + 3).ToString(CultureInfo.InvariantCulture);
        await DamageAsync(claim, node, 0, DamageKind.FlippedBit);
        await DamageAsync(claim, node, 2 << 20, DamageKind.Zeroed);
        await DamageAsync(claim, node, 3 << 20, DamageKind.Misplaced);

        await InPodAsync(claim, $"cmp <({Content}) <({Read} bs=1M count=4)");

        await onCall.WaitForDataAsync($"{metric} == {count}");
        await Poll.UntilAsync("the runbook's commands count the blocks", async () =>
            await onCall.CheckAsync("ColoDiskFailing", node) is var output
            && output.Contains($" {count}\n", StringComparison.Ordinal)
            && output.Contains($"pool default so far: {count}.", StringComparison.Ordinal)
            && output.Contains($"repaired on {node} so far: 3", StringComparison.Ordinal) ? null : output);
        await KubeCluster.ColoctlAsync("verify", claim.Name);
        (await Runbook("ColoDiskFailing", $"NODE={node}").RunAsync("Remedy")).ShouldContain("It is safe to remove");
        await KubeCluster.ColoctlAsync("evacuate", node, "--undo");
    }

    private async Task DamageBothCopiesAsync(Claim claim)
    {
        string node = await claim.FieldAsync("status.currentPrimary");
        await using OnCall onCall = await OnCall.StartAsync();
        await DamageAsync(claim, node, LostOffset, DamageKind.FlippedBit);
        await DamageAsync(claim, await claim.FieldAsync("status.currentSecondary"), LostOffset, DamageKind.Zeroed);

        await OnlyTheLostBlockFailsAsync(claim);
        (await onCall.CheckAsync("ColoVolumeDamaged", $"Claim default/{claim.Name}")).ShouldContain(LostRange);

        // Damage holds up neither a drain nor a move, and the new copy does not make the block readable.
        PageSections page = new("drain-a-node.md", $"NODE={node}");
        await page.RunAsync("Drain it");
        await OnlyTheLostBlockFailsAsync(claim);
        await page.RunAsync("Empty it first");
        await OnlyTheLostBlockFailsAsync(claim);
        await page.RunAsync("Bring it back");
        await onCall.WaitForAlertAsync("ColoVolumeDamaged", claim.Name);

        await Runbook("ColoVolumeDamaged", "DEVICE=/data", $"OFFSET={LostOffset}", "LENGTH=4096").RunInAsync(claim.Pod, "Remedy");

        await onCall.WaitForDataAsync("""absent(ALERTS{alertname="ColoVolumeDamaged"})""");
        await InPodAsync(claim, $"cmp <(head -c 4K /dev/zero) <({Read} bs=4K skip=256 count=1)");
        await KubeCluster.ColoctlAsync("verify", claim.Name);
    }

    private async Task OnlyTheLostBlockFailsAsync(Claim claim)
    {
        await claim.NodeAsync();
        long start = Stopwatch.GetTimestamp();
        (await InPodAsync(claim, $"! {Read} bs=4K skip=256 count=1 2>&1")).ShouldContain("Input/output error");
        Measurements.Add("the read failed after", Stopwatch.GetElapsedTime(start));
        await InPodAsync(claim, $"cmp <({Content} | head -c 1M) <({Read} bs=1M count=1)");
        await InPodAsync(claim, $"cmp -i 1028K:0 <({Content}) <({Read} bs=4K skip=257 count=767)");
        await Poll.UntilAsync("the condition names the range", async () =>
            await claim.FieldAsync("status.conditions[?(@.reason=='NoGoodCopy')].message") is var message
            && message.Contains(LostRange, StringComparison.Ordinal) ? null : message);
    }

    private async Task DamageAsync(Claim claim, string node, long offsetBytes, DamageKind kind)
    {
        string disk = Cluster.NodeOf(node).OnDisk($"/var/lib/colo/default/{await claim.FieldAsync("metadata.uid")}/disk.raw");
        SilentDamage.Apply(disk, offsetBytes, kind).ShouldBeTrue();
    }

    private Task<string> InPodAsync(Claim claim, string script) =>
        Cluster.Kubectl.OutputAsync("exec", claim.Pod, "--", "bash", "-ec", script);

    private static PageSections Runbook(string alert, params string[] variables) => new($"../runbooks/{alert}.md", variables);
}
