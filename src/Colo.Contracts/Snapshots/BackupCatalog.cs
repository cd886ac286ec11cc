using System.IO.Compression;
using System.Text.Json;
using System.Text.Json.Nodes;

namespace Colo.Contracts;

/// <summary>A backup in a target.</summary>
/// <param name="Reference">REPOSITORY/ID, for spec.backup.</param>
/// <param name="Time">When the snapshot was taken.</param>
public sealed record CatalogEntry(string Reference, DateTimeOffset Time, long SizeBytes)
{
    /// <summary>Name of the ReplicatedVolumeSnapshot that was backed up.</summary>
    public string? Snapshot { get; init; }

    /// <summary>Name of the VolumeSnapshot or VolumeGroupSnapshot that requested it, if any.</summary>
    public string? GivenName { get; init; }

    /// <summary>Name of its ReplicatedVolume.</summary>
    public string? Volume { get; init; }

    /// <summary>NAMESPACE/NAME of the volume's claim. Null for a volume without one.</summary>
    public string? Claim { get; init; }

    /// <summary>Filesystem or Block. Null for a volume without a claim.</summary>
    public string? VolumeMode { get; init; }

    /// <summary>ext4 or xfs, if the claim has a filesystem.</summary>
    public string? Filesystem { get; init; }

    public string? StorageClass { get; init; }

    /// <summary>Those of the claim, separated by commas.</summary>
    public string? AccessModes { get; init; }

    /// <summary>KEY=VALUE, separated by commas.</summary>
    public string? ClaimLabels { get; init; }

    /// <summary>The VM whose definition the backup holds, or null.</summary>
    public string? Vm { get; init; }

    /// <summary>The backups of one group have this name and the same time.</summary>
    public string? Group { get; init; }

    public int? GroupSize { get; init; }

    /// <summary>When its snapshot was deleted. An import takes that back.</summary>
    public DateTimeOffset? DeletedAt { get; init; }

    /// <summary>When the deleted backup will be removed. Null if only an administrator removes it.</summary>
    public DateTimeOffset? PurgeAt { get; init; }

    /// <summary>The blocks that it lacks, because no copy of its snapshot could read them.</summary>
    public BackupLoss? Unreadable { get; init; }
}

/// <summary>The operator's answer to one request.</summary>
/// <param name="Entries">Ordered by reference.</param>
public sealed record CatalogPage(IReadOnlyList<CatalogEntry> Entries)
{
    /// <summary>The value of "after" for the next request. Null on the last page.</summary>
    public string? Next { get; init; }

    /// <summary>Why the target cannot be listed. There are no entries then.</summary>
    public string? Error { get; init; }

    /// <summary>The repositories that cannot be read, each with its reason. The others are listed.</summary>
    public IReadOnlyList<string> Warnings { get; init; } = [];
}

/// <summary>Lists a backup target through a ConfigMap in the operator's namespace. See Colo.Operator/Backups/README.md.</summary>
public static class BackupCatalog
{
    /// <summary>Label on a ConfigMap. It requests the list of a target's backups, for <c>kubectl colo backup</c>.</summary>
    public const string RequestLabel = "colo.dev/backup-catalog";

    public const string TargetKey = "target";
    public const string AfterKey = "after";

    /// <summary>References, one on each line. The operator removes those that are deleted, and answers with them.</summary>
    public const string PurgeKey = "purge";

    /// <summary>The key in binaryData to which the operator writes the page.</summary>
    public const string AnswerKey = "page.json.gz";

    /// <summary>The ConfigMap that requests a page.</summary>
    /// <param name="after">Null for the first page, and then <see cref="CatalogPage.Next"/>.</param>
    public static JsonObject Request(string target, string? after) => new()
    {
        ["apiVersion"] = "v1",
        ["kind"] = "ConfigMap",
        ["metadata"] = new JsonObject { ["generateName"] = "backup-catalog-", ["labels"] = new JsonObject { [RequestLabel] = "true" } },
        ["data"] = new JsonObject { [TargetKey] = target, [AfterKey] = after ?? "" },
    };

    public static JsonObject PurgeRequest(string target, IEnumerable<string> references)
    {
        JsonObject request = Request(target, after: null);
        request["data"]![PurgeKey] = string.Join('\n', references);
        return request;
    }

    public static byte[] Encode(CatalogPage page) => VolumeDocument.ToGzip(page, CompressionLevel.Optimal);

    public static CatalogPage Decode(byte[] answer)
    {
        using MemoryStream packed = new(answer);
        using GZipStream zip = new(packed, CompressionMode.Decompress);
        return JsonSerializer.Deserialize<CatalogPage>(zip, VolumeDocument.JsonOptions) ?? throw new JsonException("null is not a page");
    }
}
