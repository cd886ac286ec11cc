using System.CommandLine;
using System.Diagnostics;
using System.Text.Json.Nodes;
using Colo.Cli.Installation;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Output;
using Colo.Contracts;
using Spectre.Console;

namespace Colo.Cli.Volumes;

/// <summary>`status`. A cluster's volumes are listed in a table. A local installation has few, so each is shown in detail.</summary>
internal sealed class StatusCommand(IInstallation installation, VolumeSelection selection, OutputFormat format)
{
    private static readonly TimeSpan CheckOperatorEvery = TimeSpan.FromSeconds(15);

    private bool IsTable => selection.Name is null && !installation.Mode.IsLocal;

    private string? Scope => selection.AllNamespaces ? null : installation.Namespace;

    public static Command Create(Mode mode)
    {
        Argument<string?> volume = mode.Volume(ifOmitted: "all volumes");
        Option<bool> watch = new("--watch", "-w") { Description = "Show it again whenever it changes, until Ctrl-C" };
        Command command = new("status", "Show the volumes: phase, copies, checkpoint, buffer, errors, resync, endpoints, events")
        {
            volume, Documents.Format, watch, ClusterOptions.AllNamespaces,
        };
        return mode.Reading(command, async (installation, parsed, token) =>
        {
            OutputFormat format = parsed.GetValue(Documents.Format) ?? OutputFormat.Text;
            VolumeSelection selection = new(parsed.GetValue(volume), parsed.GetValue(ClusterOptions.AllNamespaces), IsForPeople(format));
            await using IAsyncEnumerator<VolumeListing> listings =
                installation.Volumes.WatchAsync(selection, token).GetAsyncEnumerator(token);

            // Report errors before switching screens.
            await listings.MoveNextAsync();
            StatusCommand status = new(installation, selection, format);
            VolumeListing last =
                await (parsed.GetValue(watch) ? status.WatchAsync(listings, token) : status.ShowAsync(listings.Current, token));
            return last.Outage is not null && mode.IsLocal ? ExitCode.NotRunning : ExitCode.Ok;
        });
    }

    private static bool IsForPeople(OutputFormat format) => format is OutputFormat.Text or OutputFormat.Wide;

    private async Task<VolumeListing> ShowAsync(VolumeListing listing, CancellationToken token)
    {
        if (!IsForPeople(format))
        {
            WriteDocument(listing.Volumes);
        }
        else if (listing.Volumes.Count == 0)
        {
            Console.Error.WriteLine(Scope is null ? "no volumes" : $"no volumes in namespace '{Scope}' (-A shows all namespaces)");
            Console.Error.Write(listing.Claims.AreKnown ? "" : Claims.NoAccess + "\n");
        }
        else
        {
            Render(Terminal.Output, listing, await EventsAsync(listing, token), await WarningAsync(listing, token));

            // These warnings can be permanent, so they stay out of the table that scripts read.
            Console.Error.Write(WarningsOfTable(listing));
        }

        Console.Error.Write(listing.Outage is null ? "" : listing.Outage + "\n");
        return listing;
    }

    /// <returns>The last listing.</returns>
    private async Task<VolumeListing> WatchAsync(IAsyncEnumerator<VolumeListing> listings, CancellationToken token)
    {
        using LiveScreen? screen = IsForPeople(format) ? new LiveScreen() : null;
        VolumeListing listing = listings.Current;
        (IReadOnlyList<RecordedEvent>? events, string? warning, long checkedAt) = (null, null, 0);
        try
        {
            for (bool isNew = true; ;)
            {
                if (screen is null && isNew)
                {
                    Console.Write(format == OutputFormat.Yaml ? "---\n" : "");
                    WriteDocument(listing.Volumes);
                }

                events = screen is not null && isNew ? await EventsAsync(listing, token) : events;
                if (screen is not null && (isNew || Stopwatch.GetElapsedTime(checkedAt) > CheckOperatorEvery))
                {
                    (warning, checkedAt) = (await WarningAsync(listing, token), Stopwatch.GetTimestamp());
                }

                // The displayed ages change even if the volumes do not.
                if (screen is not null && (isNew || Terminal.IsTerminal))
                {
                    screen.Show(console =>
                    {
                        Render(console, listing, events, listing.Outage ?? warning);
                        console.Write(new Text(WarningsOfTable(listing), new Style(Color.Yellow)));
                    });
                }

                await listings.MoveNextAsync();
                isNew = !VersionsOf(listings.Current).SequenceEqual(VersionsOf(listing), StringComparer.Ordinal);
                listing = listings.Current;
            }
        }
        catch (OperationCanceledException)
        {
            // Ctrl-C is the normal exit.
            return listing;
        }

        static IEnumerable<string> VersionsOf(VolumeListing listing) => listing.Volumes.Select(volume => volume.ResourceVersion);
    }

    /// <summary>Several volumes are a List on a cluster, as with kubectl. Local ones are an array of JSON, or documents of YAML.</summary>
    private void WriteDocument(IReadOnlyList<ListedVolume> volumes)
    {
        JsonArray items = [.. volumes.Select(volume => volume.Document())];
        if (installation.Mode.IsLocal && format == OutputFormat.Yaml)
        {
            Console.Write(string.Join("---\n", items.Select(item => VolumeDocument.ToYaml(item))));
            return;
        }

        Documents.TryWrite(format, !IsTable && items is [var only] ? only
            : installation.Mode.IsLocal ? items
            : new JsonObject { ["apiVersion"] = "v1", ["kind"] = "List", ["items"] = items });
    }

    /// <returns>The events of the volumes that are shown in detail. Null if the user may not read them.</returns>
    private async Task<IReadOnlyList<RecordedEvent>?> EventsAsync(VolumeListing listing, CancellationToken token)
    {
        try
        {
            return IsTable || listing is not { Outage: null, Volumes: [var first, ..] }
                ? []
                : await installation.Volumes.EventsAsync(first.Namespace, selection.Name is null ? null : first.Name, token);
        }
        catch (CommandException)
        {
            return null;
        }
    }

    private async Task<string?> WarningAsync(VolumeListing listing, CancellationToken token)
    {
        string? warning = await installation.WarningAsync(listing.Volumes, token);
        bool isShutDown = installation is ClusterConnection cluster && await SiteClient.IsShutDownAsync(cluster, token);
        return isShutDown ? $"{warning}\n{SiteClient.Notice}".TrimStart() : warning;
    }

    /// <summary>The details of a volume contain their own warning.</summary>
    private string WarningsOfTable(VolumeListing listing) => ListWarnings.Of(
        IsTable ? listing.Volumes : [],
        v => (listing.Claims.NamespaceOf(v) == Scope ? "" : $"{listing.Claims.NamespaceOf(v)}/") + listing.Claims.NameOf(v));

    private void Render(IAnsiConsole console, VolumeListing listing, IReadOnlyList<RecordedEvent>? events, string? warning)
    {
        (IReadOnlyList<ListedVolume> volumes, Claims claims, _) = listing;
        (DateTimeOffset now, bool wide, Style yellow) = (DateTimeOffset.UtcNow, format == OutputFormat.Wide, new(Color.Yellow));
        if (warning is not null)
        {
            console.WriteLine(warning, yellow);
        }

        if (IsTable)
        {
            bool namespaces = selection.AllNamespaces || volumes.Any(v => claims.NamespaceOf(v) != Scope);
            console.Write(VolumeTable.Of(volumes, claims, namespaces, wide, now));
            return;
        }

        foreach (ListedVolume volume in volumes)
        {
            RecordedEvent[] own = [.. (events ?? []).Where(e => e.Volume == volume.Name && e.IsOf(volume.Uid))];
            StatusView.Render(console, new(volume.Readable(), own) { Snapshots = volume.Snapshots }, now, wide, claims.Of(volume));
        }

        if (volumes.Count == 0 || events is null)
        {
            console.WriteLine(volumes.Count == 0 ? $"{selection.Name} was deleted" : "Events are not shown: no access", yellow);
        }
    }
}
