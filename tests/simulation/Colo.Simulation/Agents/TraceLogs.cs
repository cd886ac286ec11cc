using Colo.Simulation.Checks;
using Colo.Simulation.Engine;
using Microsoft.Extensions.Logging;

namespace Colo.Simulation.Agents;

/// <summary>The agent's log lines go into the trace; each kind of event is counted for the coverage, with what tells its cases apart.</summary>
internal sealed class TraceLogs(SimProcess process, Trace trace, Coverage coverage) : ILoggerFactory, ILogger
{
    public ILogger CreateLogger(string categoryName) => this;

    public void AddProvider(ILoggerProvider provider) => throw new NotSupportedException();

    public IDisposable? BeginScope<TState>(TState state)
        where TState : notnull => null;

    public bool IsEnabled(LogLevel logLevel) => logLevel >= LogLevel.Information && !process.IsDead;

    public void Log<TState>(LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?, string> formatter)
    {
        if (!IsEnabled(logLevel))
        {
            return;
        }

        trace.Say($"{process.Name}: {formatter(state, exception)}");
        string cases = state is IReadOnlyList<KeyValuePair<string, object?>> values
            ? string.Concat(values.Where(v => v.Key == "How" || v.Value is Enum).Select(v => $" {v.Value}"))
            : "";
        coverage.Count($"event:{eventId.Name}{cases}");
    }

    public void Dispose()
    {
    }
}
