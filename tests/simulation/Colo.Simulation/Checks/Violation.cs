namespace Colo.Simulation.Checks;

/// <summary>The product has violated an invariant. This ends the run.</summary>
internal sealed class ViolationException(string promise, string what) : Exception($"{promise}: {what}")
{
    public string Promise => promise;
}
