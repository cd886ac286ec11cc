using System.Diagnostics;
using Colo.Stacked.Logs;

namespace Colo.Stacked.Cluster;

/// <summary>A program on a node. Its output goes straight to a log file. If it exits, it restarts, as a container does.</summary>
internal sealed class NodeProcess(Node node, string kind, RunLog log)
{
    /// <summary>The kubelet notices an exit within a second, and its first restart has no backoff.</summary>
    private static readonly TimeSpan RestartDelay = TimeSpan.FromSeconds(1);

    private CancellationTokenSource? life;
    private Task supervising = Task.CompletedTask;
    private Process? current;

    public string Name { get; } = $"{kind}-{node.Number}";

    public bool IsStarted => life is not null;

    /// <summary>Counts the exits that <see cref="KillAsync"/> did not cause.</summary>
    public int Restarts { get; private set; }

    public void EnsureStarted(IReadOnlyList<string> command)
    {
        if (life is null)
        {
            life = new();
            supervising = SuperviseAsync(command, life.Token);
        }
    }

    /// <summary>Sends SIGKILL before the first await, so that several programs can die at the same moment.</summary>
    public async Task KillAsync()
    {
        using CancellationTokenSource? ending = Interlocked.Exchange(ref life, null);
        ending?.Cancel();
        await supervising;
    }

    public void Restart() => current?.Kill();

    private async Task SuperviseAsync(IReadOnlyList<string> command, CancellationToken token)
    {
        (string file, IReadOnlyList<string> arguments) = node.In("sh", ["-c", "exec \"$@\" >>\"$0\" 2>&1", log.PathOf(Name), .. command]);
        while (!token.IsCancellationRequested)
        {
            using Process process = current = Process.Start(file, arguments);
            await using (token.Register(process.Kill))
            {
                await process.WaitForExitAsync(CancellationToken.None);
            }

            current = null;
            if (!token.IsCancellationRequested)
            {
                Restarts++;
                log.Note($"{Name} exited with status {process.ExitCode}");
                await Task.Delay(RestartDelay, token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
        }
    }
}
