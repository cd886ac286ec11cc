using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Replication;

namespace Colo.Agent.Volumes;

/// <summary>Converts the replica.state of any release.</summary>
internal static class ReplicaStateMigration
{
    /// <summary>The JSON reader sets a missing field to null, not to its initial value. An invalid state stays invalid.</summary>
    public static StoredReplica ToCurrent(StoredReplica stored) => stored with
    {
        // Version 1 had no layers.
        Version = stored.Version == 1 ? StoredReplica.TwoCopiesVersion : stored.Version,
        Layers = stored.Layers ?? [],
        RecordId = stored.RecordId ?? "",
        Spec = stored.Spec is { Settings: null, Buffer: not null } spec
            ? spec with { Settings = SettingsOf(spec)! }
            : stored.Spec,
    };

    /// <summary>The first settings were only these four. The operator sends the others, because the hash differs from its own.</summary>
    private static ReplicaSettings? SettingsOf(ReplicaSpec spec) => new JsonObject
    {
        ["buffer"] = new JsonObject
        {
            ["medium"] = spec.Buffer.Medium.ToString(),
            ["sizeLimit"] = spec.Buffer.LimitBytes,
            ["onFull"] = spec.Buffer.OnFull.ToString(),
        },
        ["resync"] = new JsonObject { ["maxBytesPerSecond"] = spec.ResyncBytesPerSecond },
    }.Deserialize(StoredReplicaJson.Default.ReplicaSettings);
}
