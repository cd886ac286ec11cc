using System.Diagnostics;

namespace Colo.Testing.Kube;

/// <summary>
/// A server that exits even if the test process is killed. A guard script kills it when our pipe closes. A parent-death signal would not
/// work, because it follows the thread that started the process.
/// </summary>
internal sealed class KubeProcess : IAsyncDisposable
{
    private const string Guard =
        """
        exec 3<&0
        # Many tests wait for this server while their agents fill the CPUs. Without root, nice only prints a warning.
        nice -n -8 "$@" </dev/null &
        server=$!
        cat <&3 >/dev/null &
        owner=$!
        wait -n
        code=$?
        kill -KILL "$server" "$owner" 2>/dev/null
        exit "$code"
        """;

    private readonly RunningTool guard;
    private readonly string program;

    private KubeProcess(RunningTool guard, string program)
    {
        this.guard = guard;
        this.program = program;
    }

    public bool HasExited => guard.Process.HasExited;

    /// <summary>The end of the log. The whole log may be megabytes long.</summary>
    public string LogTail
    {
        get
        {
            string log = guard.Error + guard.Output;
            return log.Length <= 4000 ? log : log[^4000..];
        }
    }

    public static KubeProcess Start(string path, IEnumerable<string> arguments) =>
        new(RunningTool.Start("/bin/bash", ["-c", Guard, "guard", path, .. arguments]), Path.GetFileName(path));

    /// <summary>False once it has exited.</summary>
    /// <exception cref="TimeoutException">not within two minutes, far above what a start takes.</exception>
    public async Task<bool> WaitUntilAsync(Func<Task<bool>> ready)
    {
        long start = Stopwatch.GetTimestamp();
        while (!HasExited)
        {
            if (await ready())
            {
                return true;
            }

            if (Stopwatch.GetElapsedTime(start) > Tool.DefaultTimeout)
            {
                throw new TimeoutException($"{program} is not ready after {Tool.DefaultTimeout}\n{LogTail}");
            }

            await Task.Delay(150);
        }

        return false;
    }

    /// <param name="signal">For example STOP or CONT.</param>
    public async Task SignalAsync(string signal)
    {
        string children = await File.ReadAllTextAsync($"/proc/{guard.Pid}/task/{guard.Pid}/children");
        foreach (string pid in children.Split(' ', StringSplitOptions.RemoveEmptyEntries))
        {
            // The kernel cuts a name to 15 bytes.
            string name = (await File.ReadAllTextAsync($"/proc/{pid}/comm")).Trim();
            if (program.StartsWith(name, StringComparison.Ordinal))
            {
                await Tool.SignalAsync(pid, signal);
                return;
            }
        }

        throw new InvalidOperationException($"{program} does not run\n{LogTail}");
    }

    public ValueTask DisposeAsync() => guard.DisposeAsync();
}
