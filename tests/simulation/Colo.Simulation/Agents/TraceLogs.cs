using Colo.Simulation.Checks;
using Colo.Simulation.Engine;
using Microsoft.Extensions.Logging;

namespace Colo.Simulation.Agents;

/// <summary>Writes the agent's log to the trace, and counts each event with its enum arguments for the coverage.</summary>
internal sealed class TraceLogs(SimProcess process, Trace trace, Coverage coverage, Action<ViolationException> violated)
    : ILoggerFactory, ILogger
{
    public ILogger CreateLogger(string categoryName) => this;

    public void AddProvider(ILoggerProvider provider) => throw new NotSupportedException();

    public IDisposable? BeginScope<TState>(TState state)
        where TState : notnull => null;

    public bool IsEnabled(LogLevel logLevel) => logLevel >= LogLevel.Information && !process.IsDead;

    public void Log<TState>(
        LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?, string> formatter)
    {
        if (!IsEnabled(logLevel))
        {
            return;
        }

        trace.Log($"{process.Name}: {formatter(state, exception)}");
        string cases = state is IReadOnlyList<KeyValuePair<string, object?>> values
            ? string.Concat(values.Where(v => v.Key == "How" || v.Value is Enum).Select(v => $" {v.Value}"))
            : "";
        coverage.Count($"event:{eventId.Name}{cases}");
        if (eventId.Name == nameof(Replication.ReplicaLog.TaskCrashed))
        {
            violated(FiredAssertions.OfCrash(process.Name, exception));
        }
    }

    public void Dispose()
    {
    }
}
