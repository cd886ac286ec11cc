using System.Globalization;
using System.Text.Json.Nodes;
using Colo.Contracts;

namespace Colo.Cli.Cluster;

/// <summary>The annotation <c>colo.dev/VERB</c>. The operator writes the result to status.lastRequest and removes it.</summary>
internal sealed record VolumeRequest(string Verb, string Value)
{
    /// <summary>A request expires if it has not started a minute after this time.</summary>
    private const string RequestedAt = ".requested-at";

    public string Key => $"{ReplicatedVolume.Group}/{Verb}";

    /// <summary>The value only has to differ from that of an earlier request.</summary>
    public static VolumeRequest Checkpoint() => new("checkpoint", Guid.NewGuid().ToString("N"));

    /// <summary>The value becomes the ID in status.verify.</summary>
    public static VolumeRequest Verify(BlockChoice? choice = null) => new("verify", VerifyId.New(choice));

    public static VolumeRequest SwitchOver(string node) => new("switchover", node);

    public static VolumeRequest Resync(string node) => new("resync", node);

    /// <param name="termSeen">The request applies only to this term, so it cannot cause a second failover.</param>
    /// <param name="acceptDataLoss">The UID of the volume whose acknowledged writes may be lost. Null if none may be lost.</param>
    public static VolumeRequest FailOver(long termSeen, string? acceptDataLoss, RecoveryPoint? recoveryPoint) => new(
        "failover",
        termSeen.ToString(CultureInfo.InvariantCulture)
        + (acceptDataLoss is null ? "" : $",accept-data-loss={acceptDataLoss}")
        + (recoveryPoint is null ? "" : $",recovery-point={recoveryPoint}"));

    /// <summary>Includes the UID, so that a recreated volume of the same name is not changed.</summary>
    public JsonObject MergePatch(string uid)
    {
        JsonObject annotations = new()
        {
            [Key] = Value,
            [Key + RequestedAt] = TimeProvider.System.GetUtcNow().ToString("O", CultureInfo.InvariantCulture),
        };
        return new JsonObject { ["metadata"] = new JsonObject { ["uid"] = uid, ["annotations"] = annotations } };
    }

    public string CancelCommand(ClusterVolume volume) =>
        $"kubectl annotate -n {volume.Namespace} {ReplicatedVolume.KindName.ToLowerInvariant()} {volume.Name} "
        + $"{Key}- {Key}{RequestedAt}-";
}
