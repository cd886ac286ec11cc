namespace Colo.Testing;

/// <summary>A PostgreSQL server with default settings, and with the tables of pgbench. Needs root.</summary>
public sealed class PostgresServer : IAsyncDisposable
{
    private const string Installations = "/usr/lib/postgresql";

    /// <summary>The server refuses to run as root. The bind mount spares its user the parents of the data directory.</summary>
    private const string Serve = """
        install -d -o nobody -m 700 "$1/postgres" "$2" "$2/data"
        mount --bind "$1/postgres" "$2/data"
        user='setpriv --reuid nobody --regid nogroup --clear-groups'
        $user "$3/initdb" --no-sync --no-locale --auth trust --username postgres $4 "$2/data"
        exec $user "$3/postgres" -D "$2/data" -k "$2" -p 5432 -c listen_addresses= $5
        """;

    private readonly TempDirectory run = new(onTmpfs: true);
    private RunningTool? server;

    /// <summary>The folder with psql, pgbench and the server.</summary>
    public string Programs { get; } = FindPrograms();

    public string InitOptions { get; init; } = "";

    public string ServerOptions { get; init; } = "";

    /// <summary>The last arguments of a client.</summary>
    public IReadOnlyList<string> Connection => [$"--host={run.Path}", "--port=5432", "--username=postgres", "postgres"];

    public string Log => server?.Error ?? "";

    /// <summary>Creates the database in a directory of that process's mount namespace.</summary>
    public async Task StartAsync(int mountsPid, string directory, int scale)
    {
        RunningTool started = server = RunningTool.Start(
            "nsenter",
            [
                "--mount", $"--target={mountsPid}", "unshare", "--mount", "sh", "-ec", Serve, "sh", directory, run.Path, Programs,
                InitOptions, ServerOptions,
            ]);
        await Eventually.TrueAsync(
            () => started.Process.HasExited
                ? throw new InvalidOperationException($"PostgreSQL ended: {Log}")
                : Log.Contains("ready to accept connections", StringComparison.Ordinal),
            "PostgreSQL is ready");
        await RunAsync("pgbench", "--initialize", "--quiet", $"--scale={scale}");
    }

    /// <summary>Runs a client, and returns its output.</summary>
    public async Task<string> RunAsync(string program, params string[] arguments) =>
        (await Tool.RunAsync($"{Programs}/{program}", [.. arguments, .. Connection])).EnsureSuccess();

    /// <summary>Shuts the server down cleanly.</summary>
    public Task StopAsync() => EndAsync("INT");

    public async ValueTask DisposeAsync()
    {
        // SIGKILL would leave its shared memory behind.
        await using RunningTool? stopped = server;
        await EndAsync("QUIT");
        run.Dispose();
    }

    private async Task EndAsync(string signal)
    {
        if (server is { Process.HasExited: false })
        {
            await Tool.SignalAsync($"{server.Pid}", signal);
            await server.WaitAsync();
        }
    }

    private static string FindPrograms() =>
        (Directory.Exists(Installations) ? Directory.GetDirectories(Installations) : []).Select(version => version + "/bin")
            .Where(bin => File.Exists(bin + "/postgres")).Max(StringComparer.Ordinal)
        ?? throw new FileNotFoundException($"{Installations} has no server. Run eng/deps.sh bench.");
}
