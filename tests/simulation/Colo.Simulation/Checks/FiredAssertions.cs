using System.Runtime.ExceptionServices;

namespace Colo.Simulation.Checks;

/// <summary>Invariant 34. It sees an assertion when that is thrown, so a catch in the product cannot hide it.</summary>
internal sealed class FiredAssertions : IDisposable
{
    public const string Promise = "34 no assertion fires";

    private const string Prefix = "assertion failed: ";

    private readonly Action<ViolationException> violated;

    public FiredAssertions(Action<ViolationException> violated)
    {
        this.violated = violated;
        AppDomain.CurrentDomain.FirstChanceException += Thrown;
    }

    public void Dispose() => AppDomain.CurrentDomain.FirstChanceException -= Thrown;

    private void Thrown(object? sender, FirstChanceExceptionEventArgs thrown)
    {
        if (thrown.Exception is Blocks.InvariantException or Replication.ReplicationException
            && thrown.Exception.Message.StartsWith(Prefix, StringComparison.Ordinal))
        {
            violated(new(Promise, thrown.Exception.Message[Prefix.Length..]));
        }
    }
}
