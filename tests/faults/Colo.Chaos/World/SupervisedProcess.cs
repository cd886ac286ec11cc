using System.Globalization;
using Colo.Testing;

namespace Colo.Chaos.World;

/// <summary>
/// An agent or operator that the run kills and restarts. All its output goes to one log file. Any other exit is a <see cref="Crash"/>.
/// </summary>
internal sealed class SupervisedProcess(Links links, string place, string program, IReadOnlyList<string> arguments, string logPath)
    : IAsyncDisposable
{
    private readonly SemaphoreSlim changing = new(1);
    private RunningTool? life;

    public string Place => place;

    public int Starts { get; private set; }

    /// <summary>Null if the process runs or was killed on purpose.</summary>
    public string? Crash => life is { Process.HasExited: true } ended
        ? string.Create(CultureInfo.InvariantCulture, $"{place} exited unexpectedly with status {ended.Process.ExitCode}") : null;

    /// <summary>The output of all its lives.</summary>
    public string Log => (File.Exists(logPath) ? File.ReadAllText(logPath) : "") + life?.Output + life?.Error;

    public async Task EnsureStartedAsync()
    {
        await changing.WaitAsync();
        try
        {
            if (life is null)
            {
                (string file, IReadOnlyList<string> words) = links.In(place, program, arguments);
                life = RunningTool.Start(file, words);
                Starts++;
            }
        }
        finally
        {
            changing.Release();
        }
    }

    /// <summary>Sends SIGKILL, which also works on a frozen process.</summary>
    public async Task KillAsync()
    {
        await changing.WaitAsync();
        try
        {
            // Keep a crashed process, so that it is reported.
            if (life is { Process.HasExited: false } alive)
            {
                alive.Process.Kill();
                await alive.Process.WaitForExitAsync();
                life = null;
                await WriteLogAsync(alive);
            }
        }
        finally
        {
            changing.Release();
        }
    }

    public async Task<Func<Task>> FreezeAsync()
    {
        if (life is { Process.HasExited: false } frozen)
        {
            int pid = frozen.Pid;
            await Signal.SendAsync(pid, "STOP");

            // A restarted process has another PID.
            return () => life == frozen ? Signal.SendAsync(pid, "CONT") : Task.CompletedTask;
        }

        return () => Task.CompletedTask;
    }

    /// <summary>Resident bytes and open file descriptors now.</summary>
    public (long ResidentBytes, int Descriptors) Usage()
    {
        string resident = File.ReadLines($"/proc/{life!.Pid}/status").Single(l => l.StartsWith("VmRSS:", StringComparison.Ordinal));
        string kibibytes = resident.Split(' ', StringSplitOptions.RemoveEmptyEntries)[^2];
        return (long.Parse(kibibytes.Split('\t')[^1], CultureInfo.InvariantCulture) << 10,
            Directory.EnumerateFiles($"/proc/{life.Pid}/fd").Count());
    }

    public async ValueTask DisposeAsync()
    {
        if (life is { } last)
        {
            await last.DisposeAsync();
            await WriteLogAsync(last);
            life = null;
        }

        changing.Dispose();
    }

    private Task WriteLogAsync(RunningTool ended) =>
        File.AppendAllTextAsync(logPath, string.Create(CultureInfo.InvariantCulture, $"---- life {Starts}\n{ended.Output}{ended.Error}"));
}
