using System.Diagnostics;
using System.Globalization;

namespace Colo.Cli.Installation.Local;

/// <summary>The pid file includes the process's start time, so that a reused pid is never signalled.</summary>
public sealed class BackgroundProcess(string pidFile, string logFile)
{
    private static readonly TimeSpan Poll = TimeSpan.FromMilliseconds(20);

    /// <summary>A start holds its lock for milliseconds, unless its process is frozen.</summary>
    private static readonly TimeSpan LockTimeout = TimeSpan.FromSeconds(10);

    public string LogFile { get; } = logFile;

    public int? Pid
    {
        get
        {
            string[] parts;
            try
            {
                parts = File.ReadAllText(pidFile).Split(' ', StringSplitOptions.TrimEntries);
            }
            catch (Exception e) when (e is FileNotFoundException or DirectoryNotFoundException)
            {
                return null;
            }

            return parts.Length == 2 && int.TryParse(parts[0], CultureInfo.InvariantCulture, out int pid) && StartTime(pid) == parts[1]
                ? pid
                : null;
        }
    }

    public static void WritePidFile(string path, int pid) =>
        File.WriteAllText(path, string.Create(CultureInfo.InvariantCulture, $"{pid} {StartTime(pid)}\n"));

    /// <summary>For a process that several commands may start at once. A second instance would take over its sockets.</summary>
    public void StartUnlessRunning(string file, IReadOnlyList<string> arguments)
    {
        using FileStream held = LockStarts();
        if (Pid is null)
        {
            Start(file, arguments);
        }
    }

    /// <summary>Starts it in a session of its own, so that neither the end of this command nor Ctrl-C reaches it.</summary>
    public void Start(string file, IReadOnlyList<string> arguments)
    {
        // The shell only redirects and forks: `exec` makes the pid it prints the process's own.
        const string Script = "log=$1; shift; { exec setsid \"$@\"; } </dev/null >>\"$log\" 2>&1 & echo $!";
        ProcessStartInfo info = new("/bin/sh", ["-c", Script, "sh", LogFile, .. ProgramPath.CommandOf(file), .. arguments])
        {
            RedirectStandardOutput = true,
            RedirectStandardInput = true,
            UseShellExecute = false,
        };
        using Process shell = Process.Start(info) ?? throw new CommandException(ExitCode.Failed, "/bin/sh did not start");
        string answer = shell.StandardOutput.ReadToEnd();
        shell.WaitForExit();
        if (!int.TryParse(answer, NumberStyles.Integer, CultureInfo.InvariantCulture, out int pid))
        {
            throw new CommandException(ExitCode.Failed, $"{file} could not be started. See {LogFile}");
        }

        try
        {
            WritePidFile(pidFile, pid);
        }
        catch (IOException)
        {
            // Without a pid file, nothing could stop it, and it would be started a second time.
            Signal(pid, "KILL");
            throw;
        }
    }

    /// <summary>SIGTERM, and SIGKILL after <paramref name="timeout"/>. The pid file stays, because a restart may own it now.</summary>
    public async Task<bool> StopAsync(TimeSpan timeout, CancellationToken token)
    {
        if (Pid is not { } pid)
        {
            return false;
        }

        Signal(pid, "TERM");
        if (!await GoneWithinAsync(pid, timeout, token))
        {
            Signal(pid, "KILL");
            await GoneWithinAsync(pid, timeout, token);
        }

        return true;
    }

    public async Task<bool> KillAsync(CancellationToken token)
    {
        if (Pid is not { } pid)
        {
            return false;
        }

        Signal(pid, "KILL");
        await GoneWithinAsync(pid, TimeSpan.FromSeconds(10), token);
        return true;
    }

    /// <summary>Kills these processes and their children in one step.</summary>
    public static void KillGroups(IEnumerable<int> pids)
    {
        // A process that has just started may not lead its group yet.
        if (pids.SelectMany(pid => new[] { $"-{pid}", $"{pid}" }).ToArray() is [_, ..] targets)
        {
            ProcessStartInfo info = new("kill", ["-KILL", "--", .. targets]) { RedirectStandardError = true, UseShellExecute = false };
            using Process kill = Process.Start(info)!;
            kill.WaitForExit();
        }
    }

    public string LogTail(int lines)
    {
        try
        {
            return string.Join(Environment.NewLine, File.ReadLines(LogFile).TakeLast(lines));
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return "";
        }
    }

    private static void Signal(int pid, string signal)
    {
        using Process kill = Process.Start("kill", ["-" + signal, pid.ToString(CultureInfo.InvariantCulture)]);
        kill.WaitForExit();
    }

    /// <summary>
    /// Field 22 of /proc/PID/stat. Null: the process has exited. A zombie with remaining threads counts as running, because it still holds
    /// its disk locks.
    /// </summary>
    private static string? StartTime(int pid)
    {
        try
        {
            // The second field is the name in parentheses and may hold anything, parentheses too.
            string stat = File.ReadAllText($"/proc/{pid}/stat");
            string[] fields = stat[(stat.LastIndexOf(')') + 2)..].Split(' ');
            bool ended = fields[0] is "Z" or "X" && Directory.GetDirectories($"/proc/{pid}/task").Length <= 1;
            return ended ? null : fields[19];
        }
        catch (IOException)
        {
            return null;
        }
    }

    private FileStream LockStarts()
    {
        for (long start = Stopwatch.GetTimestamp(); ; Thread.Sleep(Poll))
        {
            try
            {
                return new(pidFile + ".lock", FileMode.OpenOrCreate, FileAccess.ReadWrite, FileShare.None, bufferSize: 0);
            }
            catch (IOException e) when (e.HResult == InstallationLock.Held && Stopwatch.GetElapsedTime(start) < LockTimeout)
            {
                // Another start is running.
            }
        }
    }

    private async Task<bool> GoneWithinAsync(int pid, TimeSpan bound, CancellationToken token)
    {
        long start = Stopwatch.GetTimestamp();
        while (Pid == pid)
        {
            if (Stopwatch.GetElapsedTime(start) > bound)
            {
                return false;
            }

            await Task.Delay(Poll, token);
        }

        return true;
    }
}
