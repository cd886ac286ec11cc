using System.Globalization;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Control;

namespace Colo.Cli.Installation;

/// <summary>
/// On a cluster it is the annotation <c>colo.dev/VERB</c>, which the operator removes when it writes the result to status.lastRequest.
/// The local control loop adds it to the volume's intent.
/// </summary>
public sealed record VolumeRequest(RequestVerb Kind, string Value, FailoverRequest? Failover = null)
{
    /// <summary>A request expires if it has not started a minute after this time.</summary>
    private const string RequestedAt = ".requested-at";

    public string Verb => Kind.ToString().ToLowerInvariant();

    public string Key => $"{ReplicatedVolume.Group}/{Verb}";

    /// <summary>The value only has to differ from that of an earlier request.</summary>
    public static VolumeRequest Checkpoint() => new(RequestVerb.Checkpoint, Guid.NewGuid().ToString("N"));

    /// <summary>The value becomes the ID in status.verify.</summary>
    public static VolumeRequest Verify(BlockChoice? choice = null) => new(RequestVerb.Verify, VerifyId.New(choice));

    public static VolumeRequest SwitchOver(string node) => new(RequestVerb.Switchover, node);

    public static VolumeRequest Resync(string node) => new(RequestVerb.Resync, node);

    /// <param name="termSeen">The request applies only to this term, so it cannot cause a second failover.</param>
    /// <param name="acceptDataLoss">The UID of the volume whose acknowledged writes may be lost. Null if none may be lost.</param>
    public static VolumeRequest FailOver(long termSeen, string? acceptDataLoss, RecoveryPoint? recoveryPoint) => new(
        RequestVerb.Failover,
        termSeen.ToString(CultureInfo.InvariantCulture)
        + (acceptDataLoss is null ? "" : $",accept-data-loss={acceptDataLoss}")
        + (recoveryPoint is null ? "" : $",recovery-point={recoveryPoint}"),
        new(termSeen, recoveryPoint, acceptDataLoss, AcceptDataLoss: acceptDataLoss is not null));

    public VolumeIntent AddTo(VolumeIntent intent) => Kind switch
    {
        RequestVerb.Switchover => intent with { SwitchOverTo = Value },
        RequestVerb.Failover => intent with { Failover = Failover, SwitchOverTo = null },
        RequestVerb.Resync => intent with { Resync = Value },
        RequestVerb.Verify => intent with { Verify = Value },
        _ => intent with { Checkpoint = true },
    };

    public JsonObject MergePatch()
    {
        JsonObject annotations = new()
        {
            [Key] = Value,
            [Key + RequestedAt] = TimeProvider.System.GetUtcNow().ToString("O", CultureInfo.InvariantCulture),
        };
        return new JsonObject { ["metadata"] = new JsonObject { ["annotations"] = annotations } };
    }

    internal string CancelCommand(ListedVolume volume) =>
        $"kubectl annotate -n {volume.Namespace} {ReplicatedVolume.KindName.ToLowerInvariant()} {volume.Name} "
        + $"{Key}- {Key}{RequestedAt}-";
}
