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

    public Claims Claims { get; private set; } = new();

    /// <summary>The volumes of a namespace's claims are in the operator's namespace. So a list reads all namespaces if it may.</summary>
    public bool ReadsAllNamespaces { get; private set; } = AllNamespaces;

    public async Task<IReadOnlyList<ClusterVolume>> ReadAsync(CancellationToken token)
    {
        if (Name is not null)
        {
            return await ReadClaimsAsync([await VolumeLookup.FindAsync(Client, Name, AllNamespaces, token)], token);
        }

        IReadOnlyList<ClusterVolume> volumes = await Client.ListAsync(Scope, token);
        if (Scope is not null && await Client.TryListAllAsync(token) is { } all)
        {
            (volumes, ReadsAllNamespaces) = (all, true);
        }

        return await ReadClaimsAsync(volumes, token);
    }

    /// <summary>Updates <see cref="Claims"/>, and returns the volumes to show.</summary>
    public async Task<IReadOnlyList<ClusterVolume>> ReadClaimsAsync(IReadOnlyList<ClusterVolume> volumes, CancellationToken token)
    {
        // A watch keeps its claims during an outage.
        Claims = await Claims.ReadAsync(Client.Cluster, token) is { AreKnown: true } read ? read : Claims;
        ClusterVolume[] shown = [.. volumes.Where(Shows)];
        await Claims.ReadPodsAsync(Client.Cluster, Output is ClusterOutput.Text or ClusterOutput.Wide ? shown : [], token);
        return shown;
    }

    public bool Shows(ClusterVolume volume) =>
        Name is not null || Scope is null || volume.Namespace == Scope || Claims.NamespaceOf(volume) == Scope;

    /// <returns>The Events of the displayed volume. Null if the user may not read them.</returns>
    public async Task<IReadOnlyList<ClusterEvent>?> EventsAsync(IReadOnlyList<ClusterVolume> volumes, CancellationToken token)
    {
        if (Name is null || volumes.Count == 0)
        {
            return [];
        }

        try
        {
            IReadOnlyList<ClusterEvent> events =
                await VolumeEventReader.ReadAsync(Client.Cluster, volumes[0].Namespace, volumes[0].Name, token);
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

    /// <summary>The details of one volume contain their own warning.</summary>
    public string WarningsOfList(IReadOnlyList<ClusterVolume> volumes) => ListWarnings.Of(
        Name is null ? volumes : [], v => (Claims.NamespaceOf(v) == Scope ? "" : $"{Claims.NamespaceOf(v)}/") + Claims.NameOf(v));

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
            bool namespaces = AllNamespaces || volumes.Any(v => Claims.NamespaceOf(v) != Scope);
            console.Write(VolumeTable.Of(volumes, Claims, namespaces, wide, now));
        }
        else if (volumes.Count == 0)
        {
            console.WriteLine($"{Name} was deleted", new Style(Color.Yellow));
        }
        else
        {
            IReadOnlyList<LoggedEvent> shown = [.. (events ?? []).Select(e => new LoggedEvent(e.Time, ToEvent(e)))];
            StatusView.Render(console, new VolumeReport(volumes[0].Readable(), shown), now, wide, Claims.Of(volumes[0]));
            if (events is null)
            {
                console.WriteLine("Events are not shown: no access", new Style(Color.Yellow));
            }
        }
    }

    private static VolumeEvent ToEvent(ClusterEvent e) =>
        new(e.Reason, e.Count > 1 ? $"{e.Message} (x{e.Count})" : e.Message, IsWarning: e.Type == "Warning");
}
