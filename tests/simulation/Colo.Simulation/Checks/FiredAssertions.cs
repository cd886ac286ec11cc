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

    /// <summary>An assertion may also stop its replica before it throws, or without throwing.</summary>
    public static ViolationException OfCrash(string where, Exception? error) =>
        Of(error) ?? new("no background task crashes", $"{where}: {error}");

    public void Dispose() => AppDomain.CurrentDomain.FirstChanceException -= Thrown;

    private static ViolationException? Of(Exception? error) =>
        error is Blocks.InvariantException or Replication.ReplicationException && error.Message.StartsWith(Prefix, StringComparison.Ordinal)
            ? new(Promise, error.Message[Prefix.Length..])
            : null;

    private void Thrown(object? sender, FirstChanceExceptionEventArgs thrown)
    {
        if (Of(thrown.Exception) is { } fired)
        {
            violated(fired);
        }
    }
}
