using Colo.Testing;

namespace Colo.Simulation.Tests;

/// <summary>Runs the simulator in its own process, because it needs a thread pool with one thread.</summary>
internal static class Simulator
{
    private static readonly string Program = Path.Combine(AppContext.BaseDirectory, "Colo.Simulation");

    /// <summary>In CI, a run gets only the CPU time that other tests leave.</summary>
    private static readonly TimeSpan Limit = TimeSpan.FromMinutes(45);

    public static Task<ToolResult> RunAsync(params string[] arguments) => Tool.RunAsync(Program, arguments, Limit);
}
