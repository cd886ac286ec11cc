using System.Diagnostics;
using System.Runtime.CompilerServices;

namespace Colo.Cli.Installation.Cluster;

/// <summary>Reads and watches the volumes of a selection, with their claims.</summary>
internal sealed class VolumeQuery(VolumeClient client, VolumeSelection selection)
{
    /// <summary>The displayed ages change even without a watch event.</summary>
    private static readonly TimeSpan LongestPause = TimeSpan.FromSeconds(1);

    /// <summary>Claims and pods are not watched, because large clusters have many.</summary>
    private static readonly TimeSpan ReadClaimsEvery = TimeSpan.FromSeconds(15);

    /// <summary>The volumes of a namespace's claims are in the operator's namespace. So a list reads all namespaces if it may.</summary>
    private bool readsAllNamespaces = selection.AllNamespaces;

    /// <summary>Null: all namespaces.</summary>
    public string? Scope => selection.AllNamespaces ? null : client.Cluster.Namespace;

    public Claims Claims { get; private set; } = new();

    public async Task<IReadOnlyList<ListedVolume>> ReadAsync(CancellationToken token)
    {
        if (selection.Name is not null)
        {
            return await ReadClaimsAsync([await client.GetAsync(selection.Name, selection.AllNamespaces, token)], token);
        }

        IReadOnlyList<ListedVolume> volumes = await client.ListAsync(Scope, token);
        if (Scope is not null && await client.TryListAllAsync(token) is { } all)
        {
            (volumes, readsAllNamespaces) = (all, true);
        }

        return await ReadClaimsAsync(volumes, token);
    }

    /// <summary>Updates <see cref="Claims"/>, and returns the volumes to show.</summary>
    public async Task<IReadOnlyList<ListedVolume>> ReadClaimsAsync(IReadOnlyList<ListedVolume> volumes, CancellationToken token)
    {
        // A watch keeps its claims during an outage.
        Claims = await Claims.ReadAsync(client.Cluster, token) is { AreKnown: true } read ? read : Claims;
        ListedVolume[] shown = [.. volumes.Where(Shows)];
        await Claims.ReadPodsAsync(client.Cluster, selection.WithPods ? shown : [], token);
        return shown;
    }

    /// <summary>Only the first read throws. Later outages are retried.</summary>
    public async IAsyncEnumerable<VolumeListing> WatchAsync([EnumeratorCancellation] CancellationToken token)
    {
        IReadOnlyList<ListedVolume> all = await ReadAsync(token);
        yield return new(all, Claims);

        ListedVolume? one = selection.Name is null ? null : all[0];
        await using FollowedVolumes followed = new(client.Cluster, one?.Namespace ?? (readsAllNamespaces ? null : Scope), one?.Name);
        for (long claimsReadAt = Stopwatch.GetTimestamp(); ;)
        {
            await followed.WaitAsync(LongestPause, token);
            all = followed.Current ?? all;
            if (Stopwatch.GetElapsedTime(claimsReadAt) >= ReadClaimsEvery)
            {
                await ReadClaimsAsync(all, token);
                claimsReadAt = Stopwatch.GetTimestamp();
            }

            yield return new([.. all.Where(Shows)], Claims, followed.Outage);
        }
    }

    private bool Shows(ListedVolume volume) =>
        selection.Name is not null || Scope is null || volume.Namespace == Scope || Claims.NamespaceOf(volume) == Scope;
}
