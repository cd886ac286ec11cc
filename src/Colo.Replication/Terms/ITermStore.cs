namespace Colo.Replication;

/// <summary>Stores the highest term that a node has seen for a volume. The term survives a restart, also one with an old disk.</summary>
public interface ITermStore
{
    ValueTask<Term> ReadAsync();

    /// <summary>The term is durable (fsync) on return. If this throws, the replica does not act under the term.</summary>
    ValueTask WriteAsync(Term term);
}
