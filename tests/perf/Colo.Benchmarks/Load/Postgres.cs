using System.Globalization;
using Colo.Benchmarks.Stacks;
using Colo.Testing;

namespace Colo.Benchmarks.Load;

/// <summary>A PostgreSQL server with default settings, and pgbench's built-in transactions on it. Needs root.</summary>
internal sealed class Postgres : IAsyncDisposable
{
    public const string Workload = "pgbench";

    private const string Installations = "/usr/lib/postgresql";

    /// <summary>Each transaction updates one of this many branches, so there should be no fewer than clients.</summary>
    private const int Scale = 8;

    /// <summary>The server refuses to run as root. The bind mount spares its user the parents of the data directory.</summary>
    private const string Serve = """
        install -d -o nobody -m 700 "$1/postgres" "$2" "$2/data"
        mount --bind "$1/postgres" "$2/data"
        user='setpriv --reuid nobody --regid nogroup --clear-groups'
        $user "$3/initdb" --no-sync --no-locale --auth trust --username postgres "$2/data"
        exec $user "$3/postgres" -D "$2/data" -k "$2" -p 5432 -c listen_addresses=
        """;

    private readonly string programs = FindPrograms();
    private readonly TempDirectory run = new(onTmpfs: true);
    private RunningTool? server;

    private string[] Connection => [$"--host={run.Path}", "--port=5432", "--username=postgres", "postgres"];

    /// <summary>Creates the database in a directory of that process's mount namespace.</summary>
    public async Task StartAsync(int mountsPid, string directory)
    {
        RunningTool started = server = RunningTool.Start(
            "nsenter", ["--mount", $"--target={mountsPid}", "unshare", "--mount", "sh", "-ec", Serve, "sh", directory, run.Path, programs]);
        await Eventually.TrueAsync(
            () => started.Process.HasExited
                ? throw new InvalidOperationException($"PostgreSQL ended: {started.Error}")
                : started.Error.Contains("ready to accept connections", StringComparison.Ordinal),
            "PostgreSQL is ready");
        (await Tool.RunAsync($"{programs}/pgbench", ["--initialize", "--quiet", $"--scale={Scale}", .. Connection])).EnsureSuccess();
    }

    public string[] Command(int clients, int seconds, params string[] more) =>
        [$"{programs}/pgbench", "--no-vacuum", $"--client={clients}", $"--time={seconds}", .. more, .. Connection];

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
        await using RunningTool? stopped = server;
        if (stopped is { Process.HasExited: false })
        {
            // SIGKILL would leave its shared memory behind.
            await Tool.SignalAsync($"{stopped.Pid}", "QUIT");
            await stopped.WaitAsync();
        }

        run.Dispose();
    }

    private static string FindPrograms() =>
        (Directory.Exists(Installations) ? Directory.GetDirectories(Installations) : []).Select(version => version + "/bin")
            .Where(bin => File.Exists(bin + "/postgres")).Max(StringComparer.Ordinal)
        ?? throw new FileNotFoundException($"{Installations} has no server. Run eng/deps.sh bench.");
}
