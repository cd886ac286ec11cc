using System.Diagnostics;
using Colo.Contracts;
using Colo.Cli.Status;

namespace Colo.Cli.Cluster;

internal static class VerifyWatch
{
    private static readonly TimeSpan Poll = TimeSpan.FromSeconds(1);

    /// <summary>The status is written shortly after the verify starts. If the agent dies in between, it never shows the verify.</summary>
    private static readonly TimeSpan AppearsWithin = TimeSpan.FromSeconds(60);

    /// <param name="limit">Null: no timeout.</param>
    public static async Task<int> UntilEndedAsync(
        VolumeClient client, ClusterVolume volume, string id, TimeSpan? limit, CancellationToken token)
    {
        string name = $"{volume.Namespace}/{volume.Name}";
        VerifyProgressLine line = new(volume.Name, Console.Error);
        long start = Stopwatch.GetTimestamp();
        while (true)
        {
            ClusterVolume now = await client.FindAsync(volume.Namespace, volume.Name, token) is { } found && found.Uid == volume.Uid
                ? found
                : throw new CommandException(ExitCode.Failed, $"verify of {name}: the volume was deleted meanwhile");
            VerifyStatus? latest = now.Status.Verify;
            if (line.HasEnded(latest, id))
            {
                return VerifyOutcome.Report(name, now.Status);
            }

            TimeSpan waited = Stopwatch.GetElapsedTime(start);
            if (latest?.Id != id && waited > AppearsWithin)
            {
                throw new CommandException(
                    ExitCode.Failed, $"verify of {name}: it started, but the status does not show it. See `{CalledAs.Command} events`");
            }

            if (waited > limit)
            {
                throw new CommandException(
                    ExitCode.TimedOut, $"verify of {name}: not complete within {new Duration(limit.Value)}. It continues. See status");
            }

            await Task.Delay(Poll, token);
        }
    }
}
