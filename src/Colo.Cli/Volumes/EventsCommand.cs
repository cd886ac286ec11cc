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

        if (events.Count == 0)
        {
            Console.Error.WriteLine("no events");
            return ExitCode.Ok;
        }

        Render(Terminal.Output, events, all, DateTimeOffset.UtcNow);
        return ExitCode.Ok;
    }

    internal static void Render(IAnsiConsole console, IReadOnlyList<RecordedEvent> events, bool namespaces, DateTimeOffset now)
    {
        string[] columns = [.. namespaces ? (string[])["NAMESPACE"] : [], "AGE", "TYPE", "VOLUME", "REASON", "MESSAGE"];
        Grid grid = new();
        foreach (string column in columns)
        {
            GridColumn shown = new GridColumn().PadLeft(0).PadRight(3);
            grid.AddColumn(column == "MESSAGE" ? shown : shown.NoWrap());
        }

        grid.AddRow([.. columns.Select(c => SafeText.Of(c, new Style(decoration: Decoration.Bold)))]);
        foreach (RecordedEvent happened in events)
        {
            grid.AddRow(
            [
                .. namespaces ? (Text[])[SafeText.Of(happened.Namespace)] : [],
                SafeText.Of(AgeOf(happened, now), new Style(Color.Grey)),
                happened.IsWarning ? SafeText.Of("Warning", new Style(Color.Yellow)) : SafeText.Of("Normal"),
                SafeText.Of(happened.Volume),
                SafeText.Of(happened.Reason),
                SafeText.Of(happened.Message),
            ]);
        }

        console.Write(new Unwrapped(grid));
    }

    private static string AgeOf(RecordedEvent happened, DateTimeOffset now) => happened.Count > 1
        ? string.Create(
            CultureInfo.InvariantCulture, $"{Age.Span(now - happened.Time)} (x{happened.Count} over {Age.Span(now - happened.First)})")
        : Age.Span(now - happened.Time);
}
