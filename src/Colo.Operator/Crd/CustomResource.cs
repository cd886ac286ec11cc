using System.Text.Json.Nodes;
using Colo.Contracts;

namespace Colo.Operator.Crd;

/// <summary>A kind whose CustomResourceDefinition is generated from its C# type.</summary>
public sealed class CustomResource
{
    internal const string Header = "Generated from src/Colo.Contracts by `make crds`. Do not edit.";

    private CustomResource()
    {
    }

    public static CustomResource Volume { get; } = new()
    {
        Kind = ReplicatedVolume.KindName,
        Plural = ReplicatedVolume.Plural,
        ShortName = "rvol",
        Schema = SchemaBuilder.OfVolume,
        Columns =
        [
            new("Updated", "date", ".status.lastUpdateTime", "Age of the status. It keeps growing while no operator runs."),
            new("Phase", "string", ".status.phase"),
            new("Primary", "string", ".status.currentPrimary"),
            new("Secondary", "string", ".status.currentSecondary"),
            new("Sync", "string", ".status.secondaryState", "State of the secondary."),
            new("Checkpoint", "date", ".status.checkpoint.lastTime", "Time since the last checkpoint."),
            new("Size", "string", ".status.size"),
            new("Age", "date", ".metadata.creationTimestamp"),
            new("Mode", "string", ".spec.mode", OnlyWide: true),
            new("Pool", "string", ".spec.storagePool", OnlyWide: true),
            new("Term", "integer", ".status.term", OnlyWide: true),
            new("Message", "string", ".status.message", OnlyWide: true),
        ],
    };

    public static CustomResource Vm { get; } = new()
    {
        Kind = ProtectedVirtualMachine.KindName,
        Plural = ProtectedVirtualMachine.Plural,
        ShortName = "pvm",
        Schema = SchemaBuilder.OfVm,
        Columns =
        [
            new("Phase", "string", ".status.phase"),
            new("Reason", "string", ".status.reason"),
            new("Mode", "string", ".spec.protection.mode"),
            new("Primary", "string", ".status.record.primary.node"),
            new("Secondary", "string", ".status.record.secondary.node", "Node of the secondary VM in mode Lockstep."),
            new("Age", "date", ".metadata.creationTimestamp"),
            new("Pause", "string", ".status.checkpoint.lastPause", "Time for which a recent checkpoint paused the VM.", OnlyWide: true),
            new("Term", "integer", ".status.record.term", OnlyWide: true),
            new("Message", "string", ".status.message", OnlyWide: true),
        ],
    };

    public required string Kind { get; init; }

    public required string Plural { get; init; }

    public required string ShortName { get; init; }

    public required Func<JsonObject> Schema { get; init; }

    private IReadOnlyList<Column> Columns { get; init; } = [];

    /// <summary>The same kind without its CEL rules.</summary>
    public CustomResource WithoutRules() => new()
    {
        Kind = Kind, Plural = Plural, ShortName = ShortName, Columns = Columns, Schema = () => SchemaBuilder.WithoutRules(Schema()),
    };

    public string ToYaml() => YamlText.Write(ToJson(), Header);

    public JsonObject ToJson() => new()
    {
        ["apiVersion"] = "apiextensions.k8s.io/v1",
        ["kind"] = "CustomResourceDefinition",
        ["metadata"] = new JsonObject { ["name"] = $"{Plural}.{ReplicatedVolume.Group}" },
        ["spec"] = new JsonObject
        {
            ["group"] = ReplicatedVolume.Group,
            ["names"] = new JsonObject
            {
                ["kind"] = Kind,
                ["listKind"] = Kind + "List",
                ["plural"] = Plural,
                ["singular"] = Kind.ToLowerInvariant(),
                ["shortNames"] = new JsonArray(ShortName),
                ["categories"] = new JsonArray("colo"),
            },
            ["scope"] = "Namespaced",
            ["versions"] = new JsonArray(new JsonObject
            {
                ["name"] = ReplicatedVolume.Version,
                ["served"] = true,
                ["storage"] = true,
                ["subresources"] = new JsonObject { ["status"] = new JsonObject() },
                ["additionalPrinterColumns"] = new JsonArray([.. Columns.Select(column => column.ToJson())]),
                ["schema"] = new JsonObject { ["openAPIV3Schema"] = Schema() },
            }),
        },
    };

    private sealed record Column(string Name, string Type, string Path, string? Description = null, bool OnlyWide = false)
    {
        public JsonObject ToJson() => new JsonObject().With(
            ("name", Name), ("type", Type), ("jsonPath", Path), ("description", Description), ("priority", OnlyWide ? 1 : null));
    }
}
