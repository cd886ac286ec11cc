using System.Globalization;
using Colo.Benchmarks.Stacks;
using Colo.Testing;

namespace Colo.Benchmarks.Load;

/// <summary>A PostgreSQL server with default settings, and pgbench's built-in transactions on it. Needs root.</summary>
internal sealed class Postgres : IAsyncDisposable
{
    public const string Workload = "pgbench";

    /// <summary>Each transaction updates one of this many branches, so there should be no fewer than clients.</summary>
    private const int Scale = 8;

    private readonly PostgresServer server = new();
    private readonly TempDirectory run = new(onTmpfs: true);

    /// <summary>Creates the database in a directory of that process's mount namespace.</summary>
    public Task StartAsync(int mountsPid, string directory) => server.StartAsync(mountsPid, directory, Scale);

    public string[] Command(int clients, int seconds, params string[] more) =>
        [$"{server.Programs}/pgbench", "--no-vacuum", $"--client={clients}", $"--time={seconds}", .. more, .. server.Connection];

    public async Task<LoadResult> RunAsync(IStack stack, int clients, int seconds)
    {
        string[] command = Command(clients, seconds, "--log", $"--log-prefix={run.File("log")}");
        ServerUsage before = ServerUsage.Of(stack.ServerPids);
        ToolResult result = await Tool.RunAsync(command[0], command[1..], Tool.DefaultTimeout + TimeSpan.FromSeconds(seconds));
        ServerUsage after = ServerUsage.Of(stack.ServerPids);
        double rate = ThirdWord(result.EnsureSuccess().Split('\n').Last(line => line.StartsWith("tps = ", StringComparison.Ordinal)));
        string log = Directory.GetFiles(run.Path, "log.*").Single();
        double[] microseconds = [.. (await File.ReadAllLinesAsync(log)).Select(ThirdWord).Order()];
        File.Delete(log);
        int count = microseconds.Length;
        return new(
            rate, 0, microseconds[count / 2], microseconds[(int)(count * 0.99)], microseconds[^1], count,
            (after.CpuSeconds - before.CpuSeconds) * 1e6 / count, after.FileBytes - before.FileBytes);

        static double ThirdWord(string line) => double.Parse(line.Split(' ')[2], CultureInfo.InvariantCulture);
    }

    public async ValueTask DisposeAsync()
    {
        await server.DisposeAsync();
        run.Dispose();
    }
}
