using System.Text.Json.Nodes;
using Colo.Contracts;

namespace Colo.Operator.Crd;

public static class ReplicatedVolumeCrd
{
    internal const string Header = "Generated from src/Colo.Contracts by `make crds`. Do not edit.";

    public static string ToYaml() => YamlText.Write(ToJson(), Header);

    public static JsonObject ToJson() => new()
    {
        ["apiVersion"] = "apiextensions.k8s.io/v1",
        ["kind"] = "CustomResourceDefinition",
        ["metadata"] = new JsonObject { ["name"] = $"{ReplicatedVolume.Plural}.{ReplicatedVolume.Group}" },
        ["spec"] = new JsonObject
        {
            ["group"] = ReplicatedVolume.Group,
            ["names"] = new JsonObject
            {
                ["kind"] = ReplicatedVolume.KindName,
                ["listKind"] = ReplicatedVolume.KindName + "List",
                ["plural"] = ReplicatedVolume.Plural,
                ["singular"] = "replicatedvolume",
                ["shortNames"] = new JsonArray("rvol"),
                ["categories"] = new JsonArray("colo"),
            },
            ["scope"] = "Namespaced",
            ["versions"] = new JsonArray(new JsonObject
            {
                ["name"] = ReplicatedVolume.Version,
                ["served"] = true,
                ["storage"] = true,
                ["subresources"] = new JsonObject { ["status"] = new JsonObject() },
                ["additionalPrinterColumns"] = Columns(),
                ["schema"] = new JsonObject { ["openAPIV3Schema"] = SchemaBuilder.Build() },
            }),
        },
    };

    private static JsonArray Columns() =>
    [
        Column("Updated", "date", ".status.lastUpdateTime", "Age of the status. It keeps growing while no operator runs."),
        Column("Phase", "string", ".status.phase"),
        Column("Primary", "string", ".status.currentPrimary"),
        Column("Secondary", "string", ".status.currentSecondary"),
        Column("Sync", "string", ".status.secondaryState", "State of the secondary."),
        Column("Checkpoint", "date", ".status.checkpoint.lastTime", "Time since the last checkpoint."),
        Column("Size", "string", ".status.size"),
        Column("Age", "date", ".metadata.creationTimestamp"),
        Column("Mode", "string", ".spec.mode", onlyWide: true),
        Column("Pool", "string", ".spec.storagePool", onlyWide: true),
        Column("Term", "integer", ".status.term", onlyWide: true),
        Column("Message", "string", ".status.message", onlyWide: true),
    ];

    private static JsonObject Column(string name, string type, string path, string? description = null, bool onlyWide = false) =>
        new JsonObject().With(
            ("name", name), ("type", type), ("jsonPath", path), ("description", description), ("priority", onlyWide ? 1 : null));
}
