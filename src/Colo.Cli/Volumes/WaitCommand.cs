using System.CommandLine;
using Colo.Cli.Installation;
using Colo.Cli.Output;
using Colo.Contracts;

namespace Colo.Cli.Volumes;

internal static class WaitCommand
{
    public static Command Create(Mode mode)
    {
        Argument<string?> volume = mode.IsLocal ? mode.Volume(ifOmitted: "all volumes") : mode.Volume();
        Option<VolumePhase?> phase =
            CommonOptions.Choice<VolumePhase>("The phase to wait for (default: until all wanted copies are in sync)", "--for");
        Option<string?> primary = new("--primary") { Description = "Also wait until this node serves as primary", HelpName = "NODE" };
        Option<bool> serving = new("--serving") { Description = "Wait for a serving primary only, whatever the phase" };
        Command command = new("wait", "Wait until a volume has reached a phase") { volume, phase, primary, serving };
        return mode.Request(command, async (installation, parsed, token) =>
        {
            (VolumePhase? wanted, string? node) = (parsed.GetValue(phase), parsed.GetValue(primary));
            bool Reached(ReplicatedVolumeStatus s) =>
                (parsed.GetValue(serving) ? s.Conditions.Any(c => c is { Type: ConditionType.Ready, Status: "True" })
                    : wanted is null ? s.HasWantedCopies()
                    : s.Phase == wanted) &&
                (node is null || s.CurrentPrimary == node);
            ListedVolume? one =
                parsed.GetValue(volume) is { } name ? await installation.Volumes.GetAsync(name, allNamespaces: false, token) : null;
            return await UntilAsync(installation, one, Reached, parsed.TimeoutOfRequest(), token) is null
                ? throw new CommandException(ExitCode.TimedOut, $"timed out after {new Duration(parsed.TimeoutOfRequest())}")
                : ExitCode.Ok;
        });
    }

    /// <summary>Prints each change of a phase, and the loss or return of a third copy.</summary>
    /// <param name="one">Null means all volumes.</param>
    /// <returns>Null after the timeout.</returns>
    public static Task<IReadOnlyList<ListedVolume>?> UntilAsync(
        IInstallation installation, ListedVolume? one, Func<ReplicatedVolumeStatus, bool> isReached, TimeSpan timeout,
        CancellationToken token)
    {
        Dictionary<string, (VolumePhase?, bool)> printed = new(StringComparer.Ordinal);
        return installation.UntilAsync(LookAsync, timeout, token);

        async Task<IReadOnlyList<ListedVolume>?> LookAsync()
        {
            IReadOnlyList<ListedVolume> volumes = one is null ? await installation.Volumes.ListAsync(installation.Namespace, token)
                : await installation.Volumes.FindAsync(one.Namespace, one.Name, token) is { } found ? [found]
                : throw new CommandException(ExitCode.Failed, $"{one.Name} was deleted meanwhile");
            foreach (ListedVolume volume in volumes.Where(v => printed.GetValueOrDefault(v.Name) != StageOf(v.Status)))
            {
                printed[volume.Name] = StageOf(volume.Status);
                await Console.Error.WriteLineAsync(Printable.Of($"{volume.Name}: {MissingCopies.Describe(volume.Status)}"));
            }

            return volumes.Count == 0 ? throw new CommandException(ExitCode.Usage, "there is no volume")
                : volumes.All(volume => isReached(volume.Status)) ? volumes
                : null;
        }

        static (VolumePhase?, bool) StageOf(ReplicatedVolumeStatus status) => (status.Phase, MissingCopies.In(status) is null);
    }
}
