using System.CommandLine;
using System.Globalization;
using Colo.Cli.Installation;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Output;
using Spectre.Console;

namespace Colo.Cli.Volumes;

internal static class EventsCommand
{
    public static Command Create(Mode mode)
    {
        Argument<string?> volume = mode.Volume(ifOmitted: "all volumes");
        Command command = new("events", "Show the Events of volumes, oldest first") { volume, ClusterOptions.AllNamespaces };
        return mode.Reading(command, (installation, parsed, token) =>
            RunAsync(installation, parsed.GetValue(volume), parsed.GetValue(ClusterOptions.AllNamespaces), token));
    }

    private static async Task<int> RunAsync(IInstallation installation, string? name, bool all, CancellationToken token)
    {
        IReadOnlyList<RecordedEvent> events = await installation.Volumes.EventsAsync(all ? null : installation.Namespace, name, token);
        if (events.Count == 0 && name is not null)
        {
            // A deleted volume still has Events. Without any, the name may be a claim's, or mistyped.
            ListedVolume volume = await installation.Volumes.GetAsync(name, all, token);
            events = await installation.Volumes.EventsAsync(volume.Namespace, volume.Name, token);
        }

        DateTimeOffset now = DateTimeOffset.UtcNow;
        TextColumn<RecordedEvent>[] columns =
        [
            new("NAMESPACE", e => e.Namespace),
            new("AGE", e => AgeOf(e, now), _ => new(Color.Grey)),
            new("TYPE", e => e.IsWarning ? "Warning" : "Normal", e => e.IsWarning ? new(Color.Yellow) : Style.Plain),
            new("VOLUME", e => e.Volume),
            new("REASON", e => e.Reason),
            new("MESSAGE", e => e.Message),
        ];
        TextTable.Write(events, all ? columns : columns[1..], "no events");
        return ExitCode.Ok;
    }

    private static string AgeOf(RecordedEvent happened, DateTimeOffset now) => happened.Count > 1
        ? string.Create(
            CultureInfo.InvariantCulture, $"{Age.Span(now - happened.Time)} (x{happened.Count} over {Age.Span(now - happened.First)})")
        : Age.Span(now - happened.Time);
}
