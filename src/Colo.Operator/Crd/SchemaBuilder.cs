using System.Reflection;
using System.Runtime.CompilerServices;
using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Contracts;

namespace Colo.Operator.Crd;

/// <summary>Builds the OpenAPI schema of a custom resource from its properties, their attributes and their comments.</summary>
/// <remarks>
/// No field is <c>nullable</c>. The API server then drops a null before it validates, so CEL rules only need <c>has</c>.
/// The status has no defaults and no limits, because a rejected status is worse than a strange one.
/// </remarks>
internal static class SchemaBuilder
{
    private const string Validations = "x-kubernetes-validations";

    public static JsonObject OfVolume()
    {
        JsonObject root = Build(
            typeof(ReplicatedVolume), SpecField.All,
            [.. VolumeRules.All.Select(r => (r.Path, r.Message)), .. VolumeRules.Changes.Select(r => (r.Path, r.Message))]);
        root.With((Validations, VolumeRules.Changes.Select(r => Rule(r.Cel, r.Message, "spec." + r.Path))));
        root.At("spec").With((Validations, VolumeRules.All.Where(r => r.Cel is not null).Select(r => Rule(r.Cel!, r.Message, r.Path))));
        AddScopedRules(root, SpecField.All);

        // A CEL rule reads the size, so it needs a bound. Every quantity fits.
        root.At("status.size").With(("maxLength", 32));
        root.At("status.replicas").With(("x-kubernetes-list-type", "map"), ("x-kubernetes-list-map-keys", new JsonArray("node")));
        root.At("status.otherSecondaries").With(("x-kubernetes-list-type", "atomic"), ("maxItems", VolumeRecord.MaxSecondaries - 1));
        root.At("status.consumers").With(("x-kubernetes-list-type", "atomic"));
        root.At("status.errors").With(("x-kubernetes-list-type", "atomic"));
        return root;
    }

    public static JsonObject OfVm()
    {
        const string noPassthrough = "is not supported, because a device that is passed through cannot move to another node with the VM";
        SpecField[] fields = [.. VmRules.Fields.SelectMany(top => top.WithDescendants())];
        (string Path, string? Cel, string Message)[] rules =
        [
            .. fields.SelectMany(f => f.Limits.Select(limit => (f.Path, f.Scope is null ? limit.Cel : null, limit.Message))),
            .. VmRules.All.Select(r => (r.Path, r.Cel, r.Message)),
            .. VmRules.Changes.Select(r => (r.Path, r.Cel, r.Message)),
            ("hostDevices", "!has(self.hostDevices)", noPassthrough),
        ];
        JsonObject root = Build(typeof(ProtectedVirtualMachine), fields, [.. rules.Select(r => (r.Path, r.Message))]);
        root.At("spec").With((Validations, rules.Where(r => r.Cel is not null).Select(r => Rule(r.Cel!, r.Message, UpToList(r.Path)))));
        root.With((Validations, new[] { Rule(VmRules.NoLockstepWithOffloadsCel, VmRules.NoLockstepWithOffloads, "spec.protection.mode") }));
        AddScopedRules(root, fields);

        // The field exists only so that its rule can give the reason. The API server would drop an unknown field.
        JsonObject device = new() { ["type"] = "object", ["x-kubernetes-preserve-unknown-fields"] = true };
        root.At("spec")["properties"]!["hostDevices"] =
            new JsonObject().With(("description", $"This field {noPassthrough}."), ("type", "array"), ("items", device), ("maxItems", 64));
        return root;

        // The fieldPath of a rule cannot lead into a list.
        string UpToList(string path) => fields.Any(f => f.Path == path && f.IsInList) ? UpToList(path[..path.LastIndexOf('.')]) : path;
    }

    public static JsonObject OfSnapshot()
    {
        (string Path, string Cel, string Message)[] rules =
        [
            ("volume", "has(self.volume) != has(self.backup)", "must be set if backup is not, and only then"),
            ("group", "!has(self.group) || has(self.volume)", "needs volume"),
            ("groupSize", "self.groupSize == 1 || has(self.group)", "must be 1 without a group"),
            ("backup", "!has(self.backup) || has(self.backupTarget)", "needs backupTarget"),
            .. SpecField.Of<SnapshotSpec>().Where(f => f.IsImmutable).Select(f => (f.Path, Unchanged(f.Path), "cannot be changed")),
        ];
        JsonObject root =
            Build(typeof(ReplicatedVolumeSnapshot), SpecField.Of<SnapshotSpec>(), [.. rules.Select(r => (r.Path, r.Message))]);
        root.At("spec").With((Validations, rules.Select(r => Rule(r.Cel, r.Message, r.Path))));

        // The name becomes no label and no file name.
        root["properties"]!["metadata"] = new JsonObject { ["type"] = "object" };
        return root;

        static string Unchanged(string name) =>
            $"has(self.{name}) ? has(oldSelf.{name}) && self.{name} == oldSelf.{name} : !has(oldSelf.{name})";
    }

    public static JsonObject OfStandby()
    {
        SpecField[] fields = [.. SpecField.Of<StandbySpec>().SelectMany(top => top.WithDescendants())];
        (string Path, string Cel, string Message)[] rules =
        [
            .. from field in fields
               from limit in field.Limits
               where limit.Cel is not null
               select (field.Path, limit.Cel!, limit.Message),
        ];
        JsonObject root = Build(typeof(Standby), fields, [.. rules.Select(r => (r.Path, r.Message))]);
        root.At("spec").With((Validations, rules.Select(r => Rule(r.Cel, r.Message, r.Path))));
        return root;
    }

    public static JsonObject With(this JsonObject schema, params IEnumerable<(string Name, object? Value)> keywords)
    {
        foreach ((string name, object? value) in keywords.Where(k => k.Value is not null))
        {
            schema[name] = JsonSerializer.SerializeToNode(value, VolumeDocument.JsonOptions);
        }

        return schema;
    }

    /// <param name="rules">For the descriptions of the fields.</param>
    private static JsonObject Build(Type type, IEnumerable<SpecField> fields, IReadOnlyList<(string Path, string Message)> rules)
    {
        JsonObject root = new JsonObject().With(("description", XmlDocumentation.Of(type))).WithType(type);

        // A CRD may restrict only the name in the metadata.
        JsonObject name = new() { ["type"] = "string", ["maxLength"] = 63, ["pattern"] = VolumeRules.NamePattern };
        root["properties"]!["metadata"] = new JsonObject { ["type"] = "object", ["properties"] = new JsonObject { ["name"] = name } };
        root["required"] = new JsonArray("spec");

        foreach (SpecField field in fields)
        {
            AddLimitsAndDefault(root.At("spec." + field.Path), field, rules.Where(r => r.Path == field.Path).Select(r => r.Message));
        }

        root.At("status.conditions").With(("x-kubernetes-list-type", "map"), ("x-kubernetes-list-map-keys", new JsonArray("type")));
        root.At("status.conditions.status").With(("enum", new JsonArray("True", "False", "Unknown")));
        return root;
    }

    private static JsonObject WithType(this JsonObject schema, Type type) => type switch
    {
        _ when Nullable.GetUnderlyingType(type) is { } inner => schema.WithType(inner),
        _ when type == typeof(string) || type == typeof(Duration) => schema.With(("type", "string")),
        _ when type == typeof(bool) => schema.With(("type", "boolean")),
        _ when type == typeof(int) => schema.With(("type", "integer"), ("format", "int32")),
        _ when type == typeof(long) => schema.With(("type", "integer"), ("format", "int64")),
        _ when type == typeof(double) => schema.With(("type", "number"), ("format", "double")),
        _ when type == typeof(DateTimeOffset) => schema.With(("type", "string"), ("format", "date-time")),
        _ when type == typeof(ByteQuantity) =>
            schema.With(("anyOf", new[] { new { type = "integer" }, new { type = "string" } }), ("x-kubernetes-int-or-string", true)),
        _ when type == typeof(IReadOnlyDictionary<string, string>) =>
            schema.With(("type", "object"), ("additionalProperties", new { type = "string" })),
        { IsGenericType: true } when type.GetGenericTypeDefinition() == typeof(IReadOnlyList<>) =>
            schema.With(("type", "array"), ("items", new JsonObject().WithType(type.GenericTypeArguments[0]))),
        { IsEnum: true } => schema.With(("type", "string"), ("enum", Choice.Names(type))),
        { IsClass: true } => schema.WithProperties(type),
        _ => throw new NotSupportedException($"add a schema for {type} to {nameof(SchemaBuilder)}"),
    };

    private static JsonObject WithProperties(this JsonObject schema, Type type)
    {
        JsonObject properties = [];
        List<string> required = [];
        foreach (PropertyInfo property in type.GetProperties().Where(p => p.CanWrite))
        {
            string name = JsonNamingPolicy.CamelCase.ConvertName(property.Name);
            properties[name] = new JsonObject().With(("description", XmlDocumentation.Of(property))).WithType(property.PropertyType);
            if (property.IsDefined(typeof(RequiredMemberAttribute)))
            {
                required.Add(name);
            }
        }

        return schema.With(("type", "object"), ("required", required.Count > 0 ? required : null), ("properties", properties));
    }

    private static void AddLimitsAndDefault(JsonObject schema, SpecField field, IEnumerable<string> rules)
    {
        if (field.Type == typeof(ByteQuantity))
        {
            schema.With(("minimum", 0), ("maximum", ByteQuantity.MaxPlainBytes), ("maxLength", 32), ("pattern", ByteQuantity.Pattern));
        }
        else if (field.Type == typeof(Duration))
        {
            schema.With(("maxLength", 64), ("pattern", Duration.Pattern));
        }

        foreach (FieldLimit limit in field.Limits)
        {
            (limit.IsForItems ? schema["items"]!.AsObject() : schema).With(limit.Keywords);
        }

        // The default of a section is {}. The API server then fills in the defaults of its fields.
        schema.With(("default", field is { IsSection: true, Default: not null } ? new JsonObject() : field.Default));

        // `kubectl explain` shows no rules, so the description repeats them.
        if ((string?)schema["description"] is { } description)
        {
            schema["description"] = description + string.Concat(rules.Select((rule, i) => $" {(i == 0 ? "This field" : "It")} {rule}."));
        }
    }

    private static JsonObject Rule(string cel, string message, string path) =>
        new() { ["rule"] = cel, ["message"] = message, ["fieldPath"] = "." + path };

    private static JsonObject At(this JsonObject root, string path) => path.Split('.').Aggregate(root, (schema, name) =>
        (schema["items"] ?? schema)["properties"]?[name]?.AsObject() ?? throw new InvalidOperationException($"there is no field {path}"));

    private static void AddScopedRules(JsonObject root, IEnumerable<SpecField> fields)
    {
        foreach (SpecField field in fields.Where(field => field.Scope is not null))
        {
            JsonObject scope = root.At("spec." + field.Scope!.Path);
            foreach (FieldLimit limit in field.Limits.Where(limit => limit.Cel is not null))
            {
                ((scope["items"] ?? scope)[Validations] ??= new JsonArray()).AsArray()
                    .Add(Rule(limit.Cel!, limit.Message, field.PathInScope));
            }
        }
    }
}
