using Colo.Contracts;

namespace Colo.Control.Tests.Planning;

/// <summary>A disk is written as the letters of its nodes, the primary first. It has as many copies as it wants.</summary>
public sealed class GatheringTests
{
    private static readonly NodeFacts[] Nodes =
    [
        .. "abcdef".Select(letter => new NodeFacts($"{letter}")
        {
            AgentAnswers = true, Pools = new Dictionary<string, PoolFacts> { ["default"] = new(100L << 30) },
        }),
    ];

    [Fact]
    public void Disks_with_two_or_three_copies_come_together_from_any_nodes_and_never_leave_the_VM()
    {
        Random random = new(1);
        for (int round = 0; round < 300; round++)
        {
            string? vmNode = round % 2 == 0 ? "a" : null;
            string[] disks = [.. Enumerable.Range(0, random.Next(2, 5)).Select(_ => RandomDisk(random, vmNode))];
            string start = string.Join(' ', disks);
            for (int pass = 0; pass < 8; pass++)
            {
                for (int i = 0; i < disks.Length; i++)
                {
                    disks[i] = Step(disks, i, vmNode);
                    disks[i].ShouldContain(vmNode ?? "", Case.Sensitive, start);
                }
            }

            string outcome = $"{start} ends as {string.Join(' ', disks)}";
            disks.Select((_, i) => Step(disks, i, vmNode)).ShouldBe(disks, outcome);
            disks.SelectMany(disk => disk).Distinct().Count().ShouldBe(disks.Max(disk => disk.Length), outcome);
            disks.Aggregate((common, disk) => string.Concat(common.Intersect(disk))).Length.ShouldBe(disks.Min(d => d.Length), outcome);
        }
    }

    [Fact]
    public void Only_the_smaller_disk_moves_its_third_copy()
    {
        string[] disks = ["abc", "abd"];

        (Step(disks, 0, "a"), Step(disks, 1, "a")).ShouldBe(("abd", "abd"));
    }

    /// <summary>Completes the switchover or the move that is due.</summary>
    private static string Step(string[] disks, int index, string? vmNode)
    {
        string disk = disks[index];
        DiskGroup group = new("vm", [.. disks.Select(Describe)], vmNode);
        VolumeRecord record = (Given.Record() with { Primary = disk[..1] })
            .WithSecondaries(disk.Skip(1).Select(node => new SecondaryCopy($"{node}", SecondaryState.InSync)));
        VolumeInput input = Given.Input(record, Given.Primary(), Given.Secondary(), group.Disks[index].Spec) with
        {
            Nodes = [.. disk.Select((node, i) => (i == 0 ? Given.Primary() : Given.Secondary()) with { Node = $"{node}" })],
            Metadata = new() { Name = group.Disks[index].Name },
            Candidates = Nodes,
            Group = group,
        };
        return Gathering.Of(input, record) switch
        {
            { NewPrimary: { } node } => node + disk.Replace(node, "", StringComparison.Ordinal),
            { NewSecondary: { } node, Leaving: { } former } => disk.Replace(former, node, StringComparison.Ordinal),
            _ => disk,
        };
    }

    private static GroupDisk Describe(string nodes, int index) =>
        new($"disk{index}", new() { Size = ByteQuantity.FromGibibytes(index + 1), Replicas = nodes.Length }, nodes[..1], nodes[1..2])
        {
            IsInSync = true,
            OtherSecondaries = [.. nodes.Skip(2).Select(node => $"{node}")],
        };

    private static string RandomDisk(Random random, string? vmNode)
    {
        char[] nodes = [.. "abcdef".OrderBy(node => $"{node}" == vmNode ? -1 : random.Next()).Take(random.Next(4) == 0 ? 2 : 3)];
        random.Shuffle(nodes);
        return new(nodes);
    }
}
