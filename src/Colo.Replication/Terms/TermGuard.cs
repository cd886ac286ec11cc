namespace Colo.Replication;

/// <summary>
/// Tracks the highest term that this node has seen for a volume. Every call is checked here first. A lower term is rejected. A higher term
/// is stored durably before the call proceeds.
/// </summary>
internal sealed class TermGuard
{
    private readonly ITermStore store;
    private readonly SemaphoreSlim storing = new(1);
    private long seen;

    private TermGuard(ITermStore store, Term seen)
    {
        this.store = store;
        this.seen = seen.Value;
    }

    public Term Seen => Volatile.Read(ref seen) is var value and > 0 ? new Term(value) : Term.None;

    /// <summary>The lock-free check for the I/O path. False as soon as a higher term is accepted, even before its call ends.</summary>
    public bool IsCurrent(Term term) => Volatile.Read(ref seen) == term.Value;

    public static async ValueTask<TermGuard> OpenAsync(ITermStore store) => new(store, await store.ReadAsync());

    /// <returns>True if the term is new to this node.</returns>
    public async ValueTask<bool> AcceptAsync(Term term)
    {
        RefuseDefault(term);
        using Scope turn = await storing.LockAsync(CancellationToken.None);
        Refuse(term);
        if (term == Seen)
        {
            return false;
        }

        await store.WriteAsync(term);
        Volatile.Write(ref seen, term.Value);
        return true;
    }

    public void Refuse(Term term)
    {
        RefuseDefault(term);
        if (term < Seen)
        {
            throw new StaleTermException(term, Seen);
        }
    }

    private static void RefuseDefault(Term term)
    {
        if (term == Term.None)
        {
            throw new ArgumentException("a call must carry a term", nameof(term));
        }
    }
}
