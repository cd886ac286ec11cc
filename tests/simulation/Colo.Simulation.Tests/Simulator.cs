using Colo.Testing;

namespace Colo.Simulation.Tests;

/// <summary>Runs the simulator in its own process, because it needs a thread pool with one thread.</summary>
internal static class Simulator
{
    private static readonly string Program = Path.Combine(AppContext.BaseDirectory, "Colo.Simulation");

    /// <summary>Far above what a run takes on a busy machine.</summary>
    private static readonly TimeSpan Limit = TimeSpan.FromMinutes(20);

    public static Task<ToolResult> RunAsync(params string[] arguments) => Tool.RunAsync(Program, arguments, Limit);
}
