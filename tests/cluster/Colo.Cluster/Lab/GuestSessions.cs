using System.Diagnostics;
using Colo.Testing;

namespace Colo.Cluster.Lab;

/// <summary>An SSH session and a database client of the Debian guest, which count together. Neither reconnects.</summary>
internal sealed class GuestSessions(string ssh, string address) : IAsyncDisposable
{
    private readonly RunningTool shell = RunningTool.Start(ssh, [$"debian@{address}", "sh"]);
    private readonly RunningTool database = RunningTool.Start("psql", ["-XqAt", "-v", "ON_ERROR_STOP=1", DatabaseAt(address)]);

    /// <summary>The number of rows that the database has confirmed.</summary>
    public int Rows { get; private set; }

    public static string DatabaseAt(string address) => $"host={address} user=postgres sslmode=disable connect_timeout=15";

    /// <summary>Stores rows while the action runs, and a few more.</summary>
    /// <returns>The longest time that one row and one command took together.</returns>
    public async Task<TimeSpan> LongestPauseAsync(Func<Task> action)
    {
        Task running = action();
        TimeSpan longest = TimeSpan.Zero;
        for (int more = 5; more > 0; more -= running.IsCompleted ? 1 : 0)
        {
            long start = Stopwatch.GetTimestamp();
            await AskAsync(database, $"INSERT INTO confirmed VALUES ({Rows + 1}) RETURNING n;", Rows + 1);
            await AskAsync(shell, "echo $((count += 1))", ++Rows);
            longest = new[] { longest, Stopwatch.GetElapsedTime(start) }.Max();
        }

        await running;
        return longest;
    }

    public async ValueTask DisposeAsync()
    {
        await shell.DisposeAsync();
        await database.DisposeAsync();
    }

    private static async Task AskAsync(RunningTool session, string line, int answer)
    {
        await session.Process.StandardInput.WriteLineAsync(line);
        await Eventually.TrueAsync(() => HasAnswered() || session.Process.HasExited, $"the answer {answer} to {line}");
        HasAnswered().ShouldBeTrue($"the session has ended: {session.Error}");

        bool HasAnswered() => $"\n{session.Output}".EndsWith($"\n{answer}\n", StringComparison.Ordinal);
    }
}
