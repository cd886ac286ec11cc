using System.Diagnostics;
using Colo.Cli.Installation;
using Colo.Contracts;

namespace Colo.Cli.Volumes;

internal static class VerifyWatch
{
    /// <summary>The status is written shortly after the verify starts. If the agent dies in between, it never shows the verify.</summary>
    private static readonly TimeSpan AppearsWithin = TimeSpan.FromSeconds(60);

    /// <summary>Prints the progress and the result.</summary>
    /// <param name="limit">Null: no timeout.</param>
    public static async Task<int> UntilEndedAsync(
        IInstallation installation, ListedVolume volume, string id, TimeSpan? limit, CancellationToken token)
    {
        string name = installation.NameOf(volume.Namespace, volume.Name), printed = "";
        long start = Stopwatch.GetTimestamp();
        return await installation.UntilAsync(LookAsync, limit ?? TimeSpan.MaxValue, token) is { } ended
            ? VerifyOutcome.Report(name, ended)
            : throw new CommandException(
                ExitCode.TimedOut, $"verify of {name}: not complete within {new Duration(limit!.Value)}. It continues. See status");

        async Task<ReplicatedVolumeStatus?> LookAsync()
        {
            ListedVolume? now = await installation.Volumes.FindAsync(volume.Namespace, volume.Name, token);
            if (now?.Uid != volume.Uid)
            {
                throw new CommandException(ExitCode.Failed, $"verify of {name}: the volume was deleted meanwhile");
            }

            if (now.Status.Verify is not { } verify || verify.Id != id)
            {
                return Stopwatch.GetElapsedTime(start) <= AppearsWithin ? null : throw new CommandException(ExitCode.Failed,
                    $"verify of {name}: it started, but the status does not show it. See `{installation.Mode.Command} events`");
            }

            if (verify.State == VerifyState.Running && VerifyOutcome.Describe(now.Status) != printed)
            {
                await Console.Error.WriteLineAsync(Printable.Of($"{volume.Name}: {printed = VerifyOutcome.Describe(now.Status)}"));
            }

            return verify.State == VerifyState.Running ? null : now.Status;
        }
    }
}
