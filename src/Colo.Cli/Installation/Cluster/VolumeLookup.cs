namespace Colo.Cli.Installation.Cluster;

internal static class VolumeLookup
{
    private const int NamesShown = 20;

    /// <param name="name">The name of a volume, or else of a claim or its volume. pvc/NAME means only a claim.</param>
    public static async Task<ListedVolume> FindAsync(VolumeClient client, string name, bool allNamespaces, CancellationToken token)
    {
        string? scope = allNamespaces ? null : client.Cluster.Namespace;
        if (name.StartsWith(Claims.Prefix, StringComparison.Ordinal))
        {
            // This read comes first, because it explains a missing permission or an unreachable cluster.
            IReadOnlyList<ListedVolume> all = await client.ListAsync(null, token);
            Claims claims = await Claims.ReadAsync(client.Cluster, token);
            return OfClaim(all, claims, scope, name[Claims.Prefix.Length..]) ?? throw (claims.AreKnown
                ? await ClaimWithoutVolumeAsync(client.Cluster, name[Claims.Prefix.Length..], token) ?? new CommandException(
                    ExitCode.Usage, $"no volume is bound to {name} in {(scope is null ? "any namespace" : $"namespace '{scope}'")}")
                : new CommandException(ExitCode.Failed, Claims.NoAccess));
        }

        if (name.Length == 0 || name.Contains('/', StringComparison.Ordinal))
        {
            throw new CommandException(ExitCode.Usage, $"'{name}' is not a valid volume name");
        }

        if (allNamespaces)
        {
            IReadOnlyList<ListedVolume> all = await client.ListAsync(null, token);
            ListedVolume[] same = [.. all.Where(v => v.Name == name)];
            return same.Length switch
            {
                1 => same[0],
                0 => OfClaim(all, await Claims.ReadAsync(client.Cluster, token), scope, name) ?? throw new CommandException(
                    ExitCode.Usage, $"no volume '{name}' in any namespace. {TheseExist(all, v => $"{v.Namespace}/{v.Name}")}"),
                _ => throw new CommandException(ExitCode.Usage,
                    $"there are volumes named '{name}' in the namespaces {string.Join(", ", same.Select(v => v.Namespace))}. "
                    + "Choose one with -n"),
            };
        }

        return await client.FindAsync(client.Cluster.Namespace, name, token)
            ?? await FindClaimedAsync(client, name, token)
            ?? throw (await ClaimWithoutVolumeAsync(client.Cluster, name, token) ?? await MissingAsync(client, name, token));
    }

    public static async Task<CommandException> MissingAsync(VolumeClient client, string name, CancellationToken token)
    {
        string @namespace = client.Cluster.Namespace;
        string missing = $"no volume '{name}' in namespace '{@namespace}'";
        Claims claims = await Claims.ReadAsync(client.Cluster, token);
        try
        {
            IReadOnlyList<ListedVolume> all = await client.ListAsync(null, token);
            ListedVolume[] here = [.. all.Where(v => v.Namespace == @namespace || claims.NamespaceOf(v) == @namespace)];
            ListedVolume[] elsewhere = [.. all.Where(v => v.Name == name)];
            return new CommandException(ExitCode.Usage, elsewhere.Length switch
            {
                0 => $"{missing}. {TheseExist(here, v => v.Namespace == @namespace ? v.Name : claims.NameOf(v))}",
                1 => $"{missing}. There is one in namespace {elsewhere[0].Namespace} (-n {elsewhere[0].Namespace})",
                _ => $"{missing}. It exists in the namespaces {string.Join(", ", elsewhere.Select(v => v.Namespace))}. Choose one with -n",
            });
        }
        catch (CommandException e)
        {
            if (e.Code == ExitCode.NotRunning)
            {
                return e;
            }

            // The user may still have access to this namespace.
        }

        try
        {
            return new CommandException(ExitCode.Usage, $"{missing}. {TheseExist(await client.ListAsync(@namespace, token), v => v.Name)}");
        }
        catch (CommandException)
        {
            return new CommandException(ExitCode.Usage, missing);
        }
    }

    /// <summary>A namespace's list includes the volumes of its claims, so their names must work in that namespace.</summary>
    private static async Task<ListedVolume?> FindClaimedAsync(VolumeClient client, string name, CancellationToken token)
    {
        IReadOnlyList<ListedVolume> all = await client.TryListAllAsync(token) ?? [];
        Claims claims = await Claims.ReadAsync(client.Cluster, token);
        ListedVolume[] named = [.. all.Where(v => v.Name == name && claims.NamespaceOf(v) == client.Cluster.Namespace)];
        return OfClaim(all, claims, client.Cluster.Namespace, name) ?? (named is [var only] ? only : null);
    }

    /// <summary>Null if the current namespace has no such claim.</summary>
    private static async Task<CommandException?> ClaimWithoutVolumeAsync(ClusterConnection cluster, string name, CancellationToken token) =>
        await Claims.PhaseAsync(cluster, name, token) switch
        {
            null => null,
            "Bound" => new(ExitCode.Usage, $"the volume of the claim '{name}' was not found. It is missing, belongs to another driver, "
                + "or you may not list persistentvolumes and all replicatedvolumes"),
            var phase => new(ExitCode.Usage, $"the claim '{name}' is {phase}. See `kubectl describe pvc -n {cluster.Namespace} {name}`"),
        };

    private static ListedVolume? OfClaim(IReadOnlyList<ListedVolume> all, Claims claims, string? scope, string name)
    {
        ListedVolume[] found = [.. all.Where(v => claims.Of(v)?.Name == name && (scope is null || claims.NamespaceOf(v) == scope))];
        return found.Length <= 1 ? found.FirstOrDefault() : throw new CommandException(ExitCode.Usage, scope is null
            ? $"there are claims named '{name}' in the namespaces {string.Join(", ", found.Select(claims.NamespaceOf))}. Choose one with -n"
            : $"several volumes match the claim '{name}'. {TheseExist(found, v => $"{v.Namespace}/{v.Name}")}");
    }

    private static string TheseExist(IReadOnlyList<ListedVolume> volumes, Func<ListedVolume, string> shown) => volumes.Count switch
    {
        0 => "There are none",
        <= NamesShown => $"There are: {string.Join(", ", volumes.Select(shown))}",
        _ => $"There are {volumes.Count}, among them {string.Join(", ", volumes.Take(NamesShown).Select(shown))}",
    };
}
