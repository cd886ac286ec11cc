using Colo.Testing.Local;

namespace Colo.Testing;

/// <summary>A real colo-operator process.</summary>
public sealed class OperatorProcess : IAsyncDisposable
{
    private readonly RunningTool process;

    private OperatorProcess(RunningTool process, int port) => (this.process, Port) = (process, port);

    public int Port { get; }

    public int Pid => process.Pid;

    public string Log => process.Output + process.Error;

    public string LogTail => Log is { Length: > 4000 } log ? log[^4000..] : Log;

    public bool HasExited => process.Process.HasExited;

    public bool HasLostLeadership => Log.Contains("lost its leadership", StringComparison.Ordinal);

    public int ExitCode => process.Process.ExitCode;

    public static OperatorProcess Start(IEnumerable<string> arguments, SkewedClock? clock = null) => Start(arguments, clock?.Environment);

    /// <summary>In a container, the runtime limits the heap to three quarters of the memory.</summary>
    public static OperatorProcess StartWithHeap(long heapBytes, IEnumerable<string> arguments) =>
        Start(arguments, new Dictionary<string, string>(StringComparer.Ordinal) { ["DOTNET_GCHeapHardLimit"] = $"{heapBytes:x}" });

    private static OperatorProcess Start(IEnumerable<string> arguments, IReadOnlyDictionary<string, string>? environment)
    {
        int port = LoopbackPort.FindFree();
        string program = Built.Program("Colo.Operator", "colo-operator");
        return new(RunningTool.Start(program, [.. arguments, $"--metrics-listen=127.0.0.1:{port}"], environment), port);
    }

    /// <summary>Sends SIGKILL and waits for the exit.</summary>
    public async Task KillAsync()
    {
        process.Process.Kill();
        await process.Process.WaitForExitAsync();
    }

    /// <summary>Sends SIGTERM and waits for the exit.</summary>
    public async Task TerminateAsync()
    {
        await SignalAsync("TERM");
        await process.WaitAsync();
    }

    public Task SignalAsync(string signal) => Tool.SignalAsync($"{Pid}", signal);

    public async Task<string> GetAsync(string path)
    {
        using HttpClient http = new();
        return await http.GetStringAsync(new Uri($"http://127.0.0.1:{Port}{path}"));
    }

    public async ValueTask DisposeAsync()
    {
        if (!HasExited)
        {
            await KillAsync();
        }

        await process.DisposeAsync();
    }
}
