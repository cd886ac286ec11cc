using Colo.Blocks;

namespace Colo.Replication;

/// <summary>
/// The assertions of a part that outlives a role, such as the lineage or the disk. The first failure stops the replica before it is thrown.
/// So no <c>catch</c> on its way can swallow it.
/// </summary>
internal sealed class BugLatch
{
    private readonly CancellationTokenSource found = new();
    private InvariantException? first;

    public bool IsSet => Volatile.Read(ref first) is not null;

    /// <summary>The action runs on the thread that finds the first bug, or at once if there was one.</summary>
    public void OnBug(Action<Exception> stop) => found.Token.Register(() => stop(first!));

    public void Assert(bool holds, string rule) => Invariant.Assert(Check(holds, rule), rule);

    /// <summary>Like <see cref="Assert"/>, for a request, which must answer with a status.</summary>
    public bool Check(bool holds, string rule)
    {
        if (!holds)
        {
            Set(new(rule));
        }

        return holds;
    }

    public void Set(InvariantException bug)
    {
        Interlocked.CompareExchange(ref first, bug, null);
        found.Cancel();
    }
}
