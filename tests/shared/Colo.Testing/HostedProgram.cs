using System.Collections.Concurrent;

namespace Colo.Testing;

/// <summary>Runs a program in the test's process until <paramref name="stop"/> is cancelled.</summary>
public delegate Task ProgramHost(IReadOnlyList<string> arguments, Action<string> log, CancellationToken stop);

/// <summary>A program that runs in the test's process.</summary>
internal sealed class HostedProgram
{
    private readonly ConcurrentQueue<string> lines = new();
    private readonly CancellationTokenSource stop = new();
    private readonly Task<int> running;

    public HostedProgram(ProgramHost host, IReadOnlyList<string> arguments) => running = Task.Run(async () =>
    {
        try
        {
            await host(arguments, lines.Enqueue, stop.Token);
            return 0;
        }
        catch (Exception e)
        {
            // A process would print it and exit.
            lines.Enqueue(e.ToString());
            return 1;
        }
    });

    public string Log => string.Join('\n', lines);

    public bool HasExited => running.IsCompleted;

    /// <summary>Returns the exit status that a process would have.</summary>
    public async Task<int> StopAsync()
    {
        await stop.CancelAsync();
        return await running.WaitAsync(Tool.DefaultTimeout);
    }
}
