using System.Diagnostics;
using Colo.Stacked.Cluster;
using Colo.Testing;

namespace Colo.Stacked.Runs;

/// <summary>
/// Runs the fio jobs of `make bench` on volumes with short heartbeat timeouts, one after the other, and counts the changes of their
/// records. Nothing fails meanwhile, so each change is needless.
/// </summary>
internal sealed class LoadRun(StackedCluster cluster)
{
    /// <summary>The manual recommends it for busy nodes. Shorter timeouts are only reported.</summary>
    private const string Recommended = "1s";

    private const int SecondsPerJob = 10;

    private static readonly string[] Timeouts = ["500ms", Recommended, "2s"];

    private static readonly string[] Jobs =
    [
        "--rw=write --bs=1m --iodepth=4", "--rw=write --bs=8k --iodepth=1 --fsync=1", "--rw=randwrite --bs=4k --iodepth=1",
        "--rw=randwrite --bs=4k --iodepth=32", "--rw=randwrite --bs=4k --iodepth=1 --fsync=1", "--rw=read --bs=1m --iodepth=4",
        "--rw=randread --bs=4k --iodepth=32",
    ];

    public async Task RunAsync(int minutes)
    {
        (Node primary, Node secondary) = (cluster.Nodes[0], cluster.Nodes[1]);
        using TempDirectory pools = new();
        foreach (Node node in (Node[])[primary, secondary])
        {
            // The pools are on a disk, so that flushes take time.
            string pool = Directory.CreateDirectory(pools.File(node.Name)).FullName;
            (await Tool.RunAsync("mount", "--bind", pool, node.Kubelet.PoolDirectory)).EnsureSuccess();
        }

        await cluster.WaitForEndpointsAsync();
        await cluster.StartPodsAsync(cluster.Nodes[2], secondary);
        Volume[] volumes = await Task.WhenAll(Timeouts.Select(t => Volume.CreateAsync(cluster, $"disk-{t}", primary, secondary, t, "1Gi")));
        VolumeStatus[] first = await Task.WhenAll(volumes.Select(volume => volume.ReadAsync()));
        string[] changes = [];
        long start = Stopwatch.GetTimestamp();
        for (int round = 0; Stopwatch.GetElapsedTime(start).TotalMinutes < minutes; round++)
        {
            // The numbers of jobs and volumes have no common divisor, so each job meets each volume.
            (Volume volume, string job) = (volumes[round % volumes.Length], Jobs[round % Jobs.Length]);
            await RunJobAsync(volume, primary, job);
            VolumeStatus[] now = await Task.WhenAll(volumes.Select(one => one.ReadAsync()));
            string[] before = changes;
            changes =
            [
                .. Timeouts.Select((timeout, i) =>
                    $"{timeout}: {now[i].Term - first[i].Term} failovers, {now[i].Revision - first[i].Revision} changes"),
            ];
            if (!changes.SequenceEqual(before))
            {
                cluster.Log.Print($"{Stopwatch.GetElapsedTime(start):hh\\:mm\\:ss} {volume.Name} {job}: {string.Join("; ", changes)}");
            }
        }

        cluster.Log.Print($"after {minutes} minutes: {string.Join("; ", changes)}");
        foreach ((Volume volume, VolumeStatus before) in volumes.Zip(first).Skip(Array.IndexOf(Timeouts, Recommended)))
        {
            await volume.CheckFailoversAsync(before, dead: null);
        }

        await Task.WhenAll(cluster.Nodes.Select(node => node.Kubelet.KillPodsAsync()));
    }

    private static async Task RunJobAsync(Volume volume, Node node, string job) => (await Tool.RunAsync(
        "fio",
        [
            "--name=load", "--ioengine=nbd", $"--uri={volume.EndpointOn(node)}", "--size=1g", "--time_based", $"--runtime={SecondsPerJob}",
            .. job.Split(' '),
        ],
        Eventually.Bound)).EnsureSuccess();
}
