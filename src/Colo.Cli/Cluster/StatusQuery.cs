using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Cli.Local;
using Colo.Cli.Status;
using Colo.Control;
using Spectre.Console;

namespace Colo.Cli.Cluster;

internal sealed record StatusQuery(VolumeClient Client, string? Name, bool AllNamespaces, ClusterOutput Output)
{
    /// <summary>Null: all namespaces.</summary>
    public string? Scope => AllNamespaces ? null : Client.Cluster.Namespace;

    public async Task<IReadOnlyList<ClusterVolume>> ReadAsync(CancellationToken token) => Name is null
        ? await Client.ListAsync(Scope, token)
        : [await VolumeLookup.FindAsync(Client, Name, AllNamespaces, token)];

    /// <returns>The Events of the displayed volume. Null if the user may not read them.</returns>
    public async Task<IReadOnlyList<ClusterEvent>?> EventsAsync(IReadOnlyList<ClusterVolume> volumes, CancellationToken token)
    {
        if (Name is null || volumes.Count == 0)
        {
            return [];
        }

        try
        {
            IReadOnlyList<ClusterEvent> events = await VolumeEventReader.ReadAsync(Client.Cluster, volumes[0].Namespace, Name, token);
            return [.. events.Where(e => e.VolumeUid.Length == 0 || e.VolumeUid == volumes[0].Uid)];
        }
        catch (CommandException)
        {
            return null;
        }
    }

    public string Document(IReadOnlyList<ClusterVolume> volumes)
    {
        JsonObject document = Name is not null && volumes.Count == 1
            ? volumes[0].Document()
            : new JsonObject
            {
                ["apiVersion"] = "v1",
                ["kind"] = "List",
                ["items"] = new JsonArray([.. volumes.Select(v => v.Document())]),
            };
        return Output == ClusterOutput.Json ? VolumeDocument.ToJson(document) + "\n" : VolumeDocument.ToYaml(document);
    }

    public void Render(
        IAnsiConsole console, IReadOnlyList<ClusterVolume> volumes, IReadOnlyList<ClusterEvent>? events, string? warning = null)
    {
        DateTimeOffset now = DateTimeOffset.UtcNow;
        bool wide = Output == ClusterOutput.Wide;
        if (warning is not null)
        {
            console.WriteLine(warning, new Style(Color.Yellow));
        }

        if (Name is null)
        {
            console.Write(VolumeTable.Of(volumes, AllNamespaces, wide, now));
        }
        else if (volumes.Count == 0)
        {
            console.WriteLine($"{Name} was deleted", new Style(Color.Yellow));
        }
        else
        {
            IReadOnlyList<LoggedEvent> shown = [.. (events ?? []).Select(e => new LoggedEvent(e.Time, ToEvent(e)))];
            StatusView.Render(console, new VolumeReport(volumes[0].Readable(), shown), now, wide);
            if (events is null)
            {
                console.WriteLine("Events are not shown: no access", new Style(Color.Yellow));
            }
        }
    }

    private static VolumeEvent ToEvent(ClusterEvent e) =>
        new(e.Reason, e.Count > 1 ? $"{e.Message} (x{e.Count})" : e.Message, IsWarning: e.Type == "Warning");
}
