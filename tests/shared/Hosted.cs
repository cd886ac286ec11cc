using Colo.Agent.Hosting;
using Colo.Agent.Options;
using Microsoft.AspNetCore.Builder;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.DependencyInjection.Extensions;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;

namespace Colo.Testing;

/// <summary>
/// Runs agents in the test's process, with the same services, sockets and files. A new process spends most of its CPU time on loading
/// and compiling code, which a hosted agent shares with the others. It cannot be killed or frozen, and it has the test's umask.
/// </summary>
internal static class Hosted
{
    /// <summary>Hosted programs and tests share one thread pool. One that blocks must not delay the heartbeats of another.</summary>
    private const int MinThreads = 16;

    static Hosted() => ThreadPool.SetMinThreads(Math.Max(MinThreads, Environment.ProcessorCount), 1);

    public static ProgramHost Agent { get; } = (arguments, log, stop) => BuildAgent(arguments, log).RunAsync(stop);

    /// <summary>Like <see cref="AgentUnderTest.StartAsync(string, string, string, string[])"/>.</summary>
    public static Task<AgentUnderTest> StartAgentAsync(string node, string root, string arbiter, params string[] extra) =>
        AgentUnderTest.StartInAsync(Agent, node, root, arbiter, extra);

    public static WebApplication BuildAgent(IReadOnlyList<string> arguments, Action<string> log) =>
        AgentHost.Build(AgentOptions.Command().Read(arguments), services => services.RedirectLog(log));

    public static void RedirectLog(this IServiceCollection services, Action<string> log) =>
        services.RemoveAll<ILoggerProvider>().AddSingleton<ILoggerProvider>(new LineLogger(log));

    private sealed class LineLogger(Action<string> log) : ILoggerProvider, ILogger
    {
        public ILogger CreateLogger(string categoryName) => this;

        public IDisposable? BeginScope<TState>(TState state)
            where TState : notnull => null;

        public bool IsEnabled(LogLevel logLevel) => true;

        public void Log<TState>(
            LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?, string> formatter) =>
            log($"{DateTime.UtcNow:O} {logLevel}: {formatter(state, exception)} {exception}");

        public void Dispose()
        {
        }
    }
}
