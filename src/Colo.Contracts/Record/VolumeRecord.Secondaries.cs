using System.Text.Json.Serialization;

namespace Colo.Contracts;

// The list of secondaries. src/Colo.Replication/COPIES.md has the protocol.
public sealed partial record VolumeRecord
{
    /// <summary>A volume with three copies has a fourth while one of them moves.</summary>
    public const int MaxSecondaries = 3;

    /// <summary>The entries of <see cref="Secondaries"/> after the first.</summary>
    [JsonIgnore]
    public IReadOnlyList<SecondaryCopy> OtherSecondaries { get; init => field = new ValueList<SecondaryCopy>(value); } =
        new ValueList<SecondaryCopy>([]);

    /// <summary>Copies in sync come first. So a volume can fail over exactly if <see cref="SecondaryState"/> is InSync.</summary>
    [JsonIgnore]
    public IReadOnlyList<SecondaryCopy> Secondaries => Secondary.Length == 0 ? [] : [new(Secondary, SecondaryState), .. OtherSecondaries];

    /// <summary>The secondaries that can take over. Each of them must answer a write before the primary acknowledges it.</summary>
    [JsonIgnore]
    public IReadOnlyList<string> Candidates => [.. Secondaries.Where(c => c.State == SecondaryState.InSync).Select(c => c.Node)];

    /// <summary>Null if the other fields say it all. A record of two copies is therefore stored as in every release.</summary>
    [JsonInclude]
    [JsonPropertyName("otherSecondaries")]
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    internal IReadOnlyList<SecondaryCopy>? StoredOthers
    {
        get => OtherSecondaries is [] || OtherSecondaries.SequenceEqual([new(NextSecondary, SecondaryState.Syncing)]) ? null : OtherSecondaries;
        init => OtherSecondaries = value ?? [];
    }

    public bool ReplicatesTo(string node) => node.Length > 0 && (node == Secondary || OtherSecondaries.Any(copy => copy.Node == node));

    /// <summary>None if the node is not a secondary.</summary>
    public SecondaryState StateOf(string node) => Secondaries.FirstOrDefault(copy => copy.Node == node)?.State ?? SecondaryState.None;

    public bool IsInSync(string node) => StateOf(node) == SecondaryState.InSync;

    /// <summary>Keeps the given order, except that copies in sync come first.</summary>
    public VolumeRecord WithSecondaries(IEnumerable<SecondaryCopy> copies)
    {
        SecondaryCopy[] all = [.. copies.OrderBy(copy => copy.State != SecondaryState.InSync)];
        return this with
        {
            Secondary = all.FirstOrDefault()?.Node ?? "",
            SecondaryState = all.FirstOrDefault()?.State ?? SecondaryState.None,
            OtherSecondaries = [.. all.Skip(1)],
            NextSecondary = all.Any(copy => copy.Node == NextSecondary) ? NextSecondary : "",
        };
    }

    public VolumeRecord WithAdded(string node) => WithSecondaries([.. Secondaries, new(node, SecondaryState.Syncing)]);

    public VolumeRecord Without(string node) => WithSecondaries(Secondaries.Where(copy => copy.Node != node));

    /// <summary>Moves the node to the front, as far as its state allows.</summary>
    public VolumeRecord Preferring(string node) => WithSecondaries(Secondaries.OrderBy(copy => copy.Node != node));

    public VolumeRecord WithState(string node, SecondaryState state) =>
        WithSecondaries(Secondaries.Select(copy => copy.Node == node ? copy with { State = state } : copy));

    /// <summary>Makes every copy in sync Stale, except the one on the given node.</summary>
    public VolumeRecord WithoutCandidates(string? except = null) => WithSecondaries(Secondaries.Select(
        copy => copy.State == SecondaryState.InSync && copy.Node != except ? copy with { State = SecondaryState.Stale } : copy));

    /// <summary>A primary changes the states and the order of the secondaries. Only the control plane adds or removes one.</summary>
    public bool PrimaryMayChangeTo(VolumeRecord next) =>
        (next.Term, next.Primary, next.NextSecondary) == (Term, Primary, NextSecondary)
        && next.Secondaries.Select(copy => copy.Node).Order().SequenceEqual(Secondaries.Select(copy => copy.Node).Order());

    /// <summary>The counterpart of <see cref="StoredOthers"/>. A next secondary without an entry is being copied.</summary>
    /// <exception cref="ArgumentException">The list is impossible.</exception>
    internal VolumeRecord WithStoredOthers(IEnumerable<SecondaryCopy>? others, string? next)
    {
        VolumeRecord record = this with { OtherSecondaries = [.. others ?? []] };
        bool isValid = record.OtherSecondaries.Count < (Secondary.Length == 0 ? 1 : MaxSecondaries)
            && record.OtherSecondaries.All(copy => copy is { Node.Length: > 0, State: >= SecondaryState.None and <= SecondaryState.Stale })
            && record.Secondaries.Select(copy => copy.Node).Append(Primary).Distinct().Count() == record.Secondaries.Count + 1;
        if (!isValid)
        {
            throw new ArgumentException($"allowed: up to {MaxSecondaries} secondaries, each with a state and a node of its own", nameof(others));
        }

        bool lacksEntry = next is { Length: > 0 } && next != Primary && Secondary.Length > 0 && !record.ReplicatesTo(next);
        return record with
        {
            NextSecondary = next ?? "",
            OtherSecondaries = lacksEntry ? [.. record.OtherSecondaries, new(next!, SecondaryState.Syncing)] : record.OtherSecondaries,
        };
    }
}

/// <summary>A copy to which the primary replicates.</summary>
public sealed record SecondaryCopy(string Node, SecondaryState State)
{
    /// <summary>Name of the node.</summary>
    public string Node { get; init; } = Node;

    /// <summary>State of the copy.</summary>
    public SecondaryState State { get; init; } = State;
}
