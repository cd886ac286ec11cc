using System.Diagnostics;
using Colo.Cli.Local;
using Colo.Contracts;

namespace Colo.Cli.Commands;

internal sealed class VolumeWaiter(LocalLayout layout, TextWriter progress)
{
    private static readonly TimeSpan Poll = TimeSpan.FromMilliseconds(100);

    public async Task<IReadOnlyList<VolumeReport>?> UntilAsync(
        string? name, Func<ReplicatedVolumeStatus, bool> wanted, TimeSpan bound, CancellationToken token)
    {
        ControlClient client = new(layout);
        BackgroundProcess loop = new(layout.ControlPid, layout.ControlLog);
        Dictionary<string, string> printed = new(StringComparer.Ordinal);
        long start = Stopwatch.GetTimestamp();
        while (true)
        {
            ControlReply? reply = await client.TrySendAsync(new ControlRequest("status", name), token);
            // A loop that has just started may not listen yet.
            if (reply is null && !await RunsAsync(loop, token))
            {
                throw new CommandException(
                    ExitCode.NotRunning, $"no control loop runs for {layout.Root}{Environment.NewLine}{loop.LogTail(15)}".TrimEnd());
            }

            if (reply is { Volumes.Count: 0 })
            {
                throw new CommandException(ExitCode.Usage, name is null ? "there is no volume" : $"no volume '{name}'");
            }

            if (reply is not null)
            {
                PrintPhase(reply.Volumes, printed);
                if (reply.Volumes.All(v => wanted(v.Volume.Status!)))
                {
                    return reply.Volumes;
                }
            }

            if (Stopwatch.GetElapsedTime(start) > bound)
            {
                return null;
            }

            await Task.Delay(Poll, token);
        }
    }

    private async Task<bool> RunsAsync(BackgroundProcess loop, CancellationToken token)
    {
        if (loop.Pid is not null || !Directory.Exists(layout.Root))
        {
            return loop.Pid is not null;
        }

        // Another `up` may be replacing it.
        using IDisposable held = await InstallationLock.TakeAsync(layout, token);
        return loop.Pid is not null;
    }

    private void PrintPhase(IReadOnlyList<VolumeReport> volumes, Dictionary<string, string> printed)
    {
        foreach (ReplicatedVolume volume in volumes.Select(v => v.Volume))
        {
            string line = $"{volume.Metadata.Name}: {volume.Status!.Phase}: {volume.Status.Message}";
            if (!printed.TryGetValue(volume.Metadata.Name, out string? before) || before != volume.Status.Phase.ToString())
            {
                printed[volume.Metadata.Name] = volume.Status.Phase.ToString();
                progress.WriteLine(Printable.Of(line));
            }
        }
    }
}
