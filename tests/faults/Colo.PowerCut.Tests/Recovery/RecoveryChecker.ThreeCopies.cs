using Colo.Contracts;
using Colo.Testing;
using Grpc.Core;

namespace Colo.PowerCut.Tests;

public sealed partial class RecoveryChecker
{
    /// <summary>Number of recoveries of three copies, by the way in which they got their primary.</summary>
    public Dictionary<string, int> Recoveries { get; } = new(StringComparer.Ordinal);

    /// <summary>
    /// One, two or all three nodes lose their unflushed data. Each copy that the record calls InSync must have every flushed write. Then
    /// the primary restarts, or one of those copies takes over, and the resyncs must leave all disks equal and correct.
    /// </summary>
    public async Task<string?> ThreeCopiesFaultAsync(Cut cut)
    {
        (long certain, long possible) = await RestoreAsync(cut, [.. run.Nodes]);
        Dictionary<string, RecoveredNode> nodes = new(StringComparer.Ordinal);
        ControlSteps control = new(run, node => nodes[node].Client);
        VolumeRecord found = control.Record;
        foreach (string node in found.Candidates.Prepend(found.Primary))
        {
            if (run.History.Fault(await File.ReadAllBytesAsync(machine.DiskOf(node)), certain, possible) is { } lost)
            {
                return $"{cut}: {node} must have every flushed write, by the record {found}: {lost}";
            }
        }

        string? fault;
        try
        {
            await RecoverAsync(control, nodes, new Random(~cut.Seed));
            fault = await nodes[control.Record.Primary].ReadAsync(run.SizeBytes) is { } served
                ? run.History.Fault(served, certain, possible) ?? await DifferenceAsync(served)
                : "the primary cannot be read";
        }
        catch (Exception e) when (e is TimeoutException or RpcException)
        {
            fault = e.Message;
        }
        finally
        {
            // The primary stops first, so that it does not wait for its peers.
            foreach ((_, RecoveredNode node) in nodes.OrderBy(one => one.Key != control.Record.Primary))
            {
                await node.DisposeAsync();
            }
        }

        foreach (string node in run.Nodes)
        {
            fault ??= await FalseAlarmAsync(cut, node);
        }

        return fault is null ? null : $"{cut}: {fault}\n{found}\n{string.Concat(nodes.Select(one => $"-- {one.Key}\n{one.Value.Log}"))}";
    }

    private async Task RecoverAsync(ControlSteps control, Dictionary<string, RecoveredNode> nodes, Random random)
    {
        string[] candidates = [.. control.Record.Candidates];
        bool failsOver = candidates.Length > 0 && random.Next(2) == 0;
        string way = $"{(failsOver ? "failovers" : "restarts")} with {candidates.Length + 1} in sync";
        Recoveries[way] = Recoveries.GetValueOrDefault(way) + 1;
        VolumeRecord record = failsOver ? control.TakeOver(random.GetItems(candidates, 1)[0]) : control.Record;
        foreach (string node in run.Nodes.OrderBy(node => node == record.Primary))
        {
            nodes[node] = await RecoveredNode.ListenAsync(run, node);
        }

        await control.PromoteAsync();
        foreach (SecondaryCopy copy in record.Secondaries)
        {
            await control.AttachAsync(copy.Node);
        }
    }

    private async Task<string?> DifferenceAsync(byte[] served)
    {
        foreach (string node in run.Nodes)
        {
            // The agent's lock on the file would block File.ReadAllBytes.
            string copy = Path.Combine(run.Root, "flat.raw");
            (await Tool.RunAsync("cp", machine.DiskOf(node), copy)).EnsureSuccess();
            if ((await File.ReadAllBytesAsync(copy)).AsSpan().CommonPrefixLength(served) is var equal && equal < served.Length)
            {
                return $"the disk of {node} differs from what the primary serves, at byte {equal}";
            }
        }

        return null;
    }
}
