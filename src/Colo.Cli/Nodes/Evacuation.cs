using System.Globalization;
using Colo.Cli.Installation;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Output;
using Colo.Contracts;

namespace Colo.Cli.Nodes;

/// <summary>Prints the progress of an excluded node until no volume needs it. The operator does the work.</summary>
internal sealed class Evacuation(VolumeClient volumes, NodeClient nodes, Claims claims, string name)
{
    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(1);
    private const int RoundsPerOperatorCheck = 30;

    /// <summary>The last printed step of each volume that needs the node.</summary>
    private Dictionary<(string Uid, string Name), string> steps = [];
    private int done;

    public async Task<int> FollowAsync(CancellationToken token)
    {
        // This read reports a missing permission.
        IReadOnlyList<ListedVolume> first = await volumes.ListAsync(null, token);
        await using FollowedVolumes followed = new(volumes.Cluster, @namespace: null, name: null);
        bool wasExcluded = false;
        for (int round = 0; ; round++)
        {
            if (round % RoundsPerOperatorCheck == 0)
            {
                await NodeOutput.WarnIfOutdatedAsync(volumes.Cluster, [], token);
            }

            IReadOnlyList<ColoNode> all = await nodes.ListAsync(null, token);
            ColoNode? node = all.FirstOrDefault(n => n.Metadata.Name == name);
            if (node is null || node.Status.Removed || (wasExcluded && !node.Status.Excluded))
            {
                throw new CommandException(ExitCode.Failed, $"the evacuation has stopped: {name} was removed, or is no longer excluded");
            }

            if (Report(followed.Current ?? first, node, all))
            {
                // Confirm with current data, a round after the operator has seen the label. It may just have placed a volume here.
                node = node with { Status = await nodes.RequestAsync(node, [], WaitOptions.RequestTimeout, token) };
                IReadOnlyList<ListedVolume> current = await volumes.ListAsync(null, token);
                if (Report(current, node, all) && wasExcluded && node.Status.Excluded)
                {
                    return Conclude(node.Status, current);
                }
            }

            wasExcluded = node.Status.Excluded;
            await Task.Delay(Interval, token);
        }
    }

    /// <returns>True if no volume needs the node.</returns>
    private bool Report(IReadOnlyList<ListedVolume> current, ColoNode node, IReadOnlyList<ColoNode> all)
    {
        Dictionary<(string Uid, string Name), string> before = steps;
        steps = current.Select(v => (Volume: v, Step: EvacuationStep.Of(v, node, all))).Where(p => p.Step is not null)
            .ToDictionary(p => (p.Volume.Uid, $"{claims.NamespaceOf(p.Volume)}/{claims.NameOf(p.Volume)}"), p => p.Step!);
        string[] finished = [.. before.Keys.Except(steps.Keys).Select(volume => $"{volume.Name}: done")];
        done += finished.Length;
        foreach (string line in finished.Concat(steps.Except(before).Select(p => $"{p.Key.Name}: {p.Value}")))
        {
            Console.WriteLine(string.Create(CultureInfo.InvariantCulture, $"[{done}/{done + steps.Count}] {Printable.Of(line)}"));
        }

        return steps.Count == 0;
    }

    private int Conclude(ColoNodeStatus status, IReadOnlyList<ListedVolume> current)
    {
        if (status.Orphans.Count > 0)
        {
            throw new CommandException(ExitCode.Failed,
                $"no volume needs {name}, but its orphans would be lost with it. See `{CalledAs.Command} orphans --node {name}`");
        }

        if (status.Incomplete is { } reason)
        {
            Console.WriteLine(Printable.Of($"{name} was not fully checked for orphans: {reason}."));
        }
        else if (status.Pools.Any(pool => pool.Copies > 0))
        {
            Console.WriteLine($"{name} keeps former or set-aside copies, which their volumes no longer use.");
        }

        bool hasPods = current.Any(v => v.Status.Consumers?.Any(c => c.Node == name) == true);
        Console.WriteLine($"No volume needs the disks of {name}. It is safe to remove{(hasPods ? " after a drain of its pods" : "")}.");
        return ExitCode.Ok;
    }
}
