namespace Colo.PowerCut.Tests;

/// <summary>Chooses the cuts of a recording: optionally every flush point, then random ones. Half of those are at flush points.</summary>
public sealed class CutPlan(RecordedRun run, Random random, int randomCuts, bool everyFlushPoint, Func<int, bool> isWanted)
{
    private readonly HashSet<FlushPoint> covered = [];
    private readonly List<FlushPoint> points = run.Files.FlushPoints.FindAll(p => isWanted(p.Step));

    public int FlushPoints => points.Count;

    public int Covered => covered.Count;

    /// <summary>Uses the harshest kinds: Torn at the start of a sync, NothingMore at its end.</summary>
    public IEnumerable<Cut> Cuts()
    {
        foreach (FlushPoint point in everyFlushPoint ? points : [])
        {
            yield return At(point, point.IsEnd ? CutKind.NothingMore : CutKind.Torn);
        }

        for (int made = 0; made < randomCuts; made++)
        {
            yield return made % 2 == 0 ? AtSomeFlush() : Anywhere();
        }
    }

    /// <summary>Cuts at or just before a random flush point.</summary>
    private Cut AtSomeFlush()
    {
        FlushPoint point = points[random.Next(points.Count)];
        CutKind kind = random.Next(3) switch { 0 => CutKind.NothingMore, 1 => CutKind.EverythingMore, _ => CutKind.Torn };
        return random.Next(2) == 0 || !isWanted(point.Step - 1)
            ? At(point, kind)
            : new(run.NodeOf(point.Path) ?? SomeNode(), point.Step - 1, kind, random.Next());
    }

    private Cut Anywhere()
    {
        int step;
        do
        {
            step = random.Next(points[0].Step, run.Log.StepTimes.Count);
        }
        while (!isWanted(step));
        return new(SomeNode(), step, CutKind.Torn, random.Next());
    }

    /// <summary>Cuts the node that made the sync, or any node for a sync of the record.</summary>
    private Cut At(FlushPoint point, CutKind kind)
    {
        covered.Add(point);
        return new(run.NodeOf(point.Path) ?? SomeNode(), point.Step, kind, random.Next());
    }

    private string SomeNode() => run.Nodes[random.Next(run.Nodes.Count)];
}
