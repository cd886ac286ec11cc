using System.CommandLine;
using System.Text.Json.Nodes;
using Colo.Cli.Installation;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Output;
using Colo.Contracts;
using Colo.Kubernetes;

namespace Colo.Cli.Restores;

/// <summary>Completes a restore that the operator cannot complete alone. Every step can be repeated.</summary>
internal static class AdoptCommand
{
    private static readonly Argument<string> Name = new("name") { Description = "Name of the volume. That of a claim is pvc-UID" };
    private static readonly Option<bool> Empty = new("--empty") { Description = "Start with an empty disk. The former copies stay" };

    private static readonly Option<string?> Uid = new("--uid")
    {
        Description = "The copies to adopt, if several former volumes had this name",
        HelpName = "UID",
    };

    public static Command Create()
    {
        Command command = new("adopt", "Give a restored volume its former copies") { Name, Uid, Empty, NodeClient.OperatorNamespace };
        return Mode.ClusterRequest(command, RunAsync);
    }

    private static async Task<int> RunAsync(ClusterConnection cluster, ParseResult parsed, CancellationToken token)
    {
        VolumeClient volumes = new(cluster);
        ObjectKey key = new(cluster.Namespace, parsed.GetValue(Name)!);
        Require(VolumeRules.IsName(key.Name), $"'{key.Name}' is not a valid volume name");
        Require(!parsed.GetValue(Empty) || parsed.GetValue(Uid) is null, "--empty and --uid exclude each other");
        ListedVolume? volume = await volumes.FindAsync(key.Namespace, key.Name, token);
        if (parsed.GetValue(Empty))
        {
            volume = volume ?? throw await VolumeLookup.MissingAsync(volumes, key.Name, token);
            Require(!HasData(volume), $"{key} already has a disk. To discard it, delete the volume and create it again");
            await RequestAsync(volumes, volume, VolumeIdentity.None, token);
        }
        else
        {
            await AdoptAsync(parsed, volumes, key, volume, token);
        }

        await WaitUntilReadyAsync(volumes, key, parsed.TimeoutOfRequest(), token);
        Console.WriteLine($"{key} is ready");
        return ExitCode.Ok;
    }

    private static async Task AdoptAsync(
        ParseResult parsed, VolumeClient volumes, ObjectKey key, ListedVolume? volume, CancellationToken token)
    {
        NodeClient client = new(volumes.Cluster, parsed.GetValue(NodeClient.OperatorNamespace));
        IReadOnlyList<ColoNode> nodes = await client.ListAsync(name: null, token);
        Orphan[] copies =
        [
            .. NodeClient.OrphansOf(nodes).Select(o => o.Copy)
                .Where(c => new ObjectKey(c.Namespace, c.Name) == key && c.State != CopyState.SetAside),
        ];

        // A PersistentVolume names only volumes of the operator's namespace.
        RestoredClaim? claim = nodes.Any(n => n.Metadata.Namespace == key.Namespace)
            ? await RestoredClaim.FindAsync(volumes.Cluster, key.Name, token)
            : null;
        string? uid = parsed.GetValue(Uid);
        if (volume is null)
        {
            await volumes.CreateAsync(key.Namespace, ManifestFor(Choose(key, copies, uid), claim), token);
            Console.WriteLine($"created {key} with the default settings");
        }
        else if (!HasData(volume))
        {
            await RequestAsync(volumes, volume, Choose(key, copies, uid).Uid, token);
        }
        else
        {
            bool isWanted = uid is null ? volume.Status.AdoptedUid is not null || copies.Length == 0 : uid == volume.DataUid;
            Require(isWanted, $"{key} already has another disk. To discard that disk, delete the volume and repeat this command");
        }

        if (claim is null && key.Name.StartsWith("pvc-", StringComparison.Ordinal))
        {
            await Console.Error.WriteLineAsync("No PersistentVolume names this volume. Restore it and its claim, and repeat this command.");
        }
        else if (claim is not null && await claim.RebindAsync(token) is { } bound)
        {
            Console.WriteLine($"bound the PersistentVolume to the restored claim {bound}");
        }
    }

    private static bool HasData(ListedVolume volume) =>
        volume.Readable().Status is { RecordRevision: not null } or { AdoptedUid: not null };

    private static Orphan Choose(ObjectKey key, Orphan[] copies, string? uid)
    {
        Orphan[] choices =
        [
            .. copies.Where(c => uid is null || c.Uid == uid)
                .OrderByDescending(c => c.SizeBytes).DistinctBy(c => c.Uid, StringComparer.Ordinal),
        ];
        string withUid = uid is null ? "" : " with that UID";
        Require(choices.Length > 0, $"no node reports a former copy of {key}{withUid}. See `{CalledAs.Command} orphans`");
        Require(choices.Length == 1, $"{key} had the UIDs {string.Join(", ", choices.Select(c => c.Uid))}. Choose one with --uid");
        return choices[0];
    }

    private static JsonObject ManifestFor(Orphan copy, RestoredClaim? claim) => new()
    {
        ["apiVersion"] = ReplicatedVolume.GroupVersion,
        ["kind"] = ReplicatedVolume.KindName,
        ["metadata"] = new JsonObject
        {
            ["name"] = copy.Name,
            ["annotations"] = new JsonObject { [VolumeIdentity.Annotation] = copy.Uid },
            ["labels"] = claim?.IsProvisioned == true ? new JsonObject { [ProvisionedVolumes.Label] = Claims.Driver } : [],
        },
        ["spec"] = new JsonObject { ["size"] = new ByteQuantity(copy.SizeBytes).ToString(), ["storagePool"] = copy.Pool },
    };

    private static Task<ListedVolume> RequestAsync(VolumeClient volumes, ListedVolume volume, string uid, CancellationToken token)
    {
        JsonObject metadata = new() { ["annotations"] = new JsonObject { [VolumeIdentity.Annotation] = uid } };
        return volumes.PatchAsync(volume, new() { ["metadata"] = metadata }, token);
    }

    private static async Task WaitUntilReadyAsync(VolumeClient volumes, ObjectKey key, TimeSpan timeout, CancellationToken token)
    {
        ReplicatedVolumeStatus status = new();
        if (await volumes.Cluster.UntilAsync(ReadyAsync, timeout, token) is null)
        {
            string reason = status.Message is { Length: > 0 } message ? message : "no operator has answered";
            throw new CommandException(ExitCode.TimedOut, $"{key} is not ready after {new Duration(timeout)}: {reason}");
        }

        async Task<VolumeCondition?> ReadyAsync()
        {
            status = (await volumes.FindAsync(key.Namespace, key.Name, token))?.Status
                ?? throw new CommandException(ExitCode.Failed, $"{key} was deleted");
            return status.Conditions.FirstOrDefault(c => c is { Type: ConditionType.Ready, Status: "True" });
        }
    }

    private static void Require(bool condition, string otherwise)
    {
        if (!condition)
        {
            throw new CommandException(ExitCode.Usage, otherwise);
        }
    }
}
