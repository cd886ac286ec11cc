using System.Diagnostics.CodeAnalysis;
using System.Globalization;
using System.Reflection;
using System.Runtime.CompilerServices;
using System.Text.Json;

namespace Colo.Contracts;

/// <summary>
/// A property of a spec such as <see cref="ReplicatedVolumeSpec"/>, or of one of its sections. The manifests, the validation,
/// the CRDs, docs/api.md and <see cref="ReplicaSettings"/> all walk this tree, so none of them names a field.
/// </summary>
public sealed class SpecField
{
    private readonly SpecField? parent;

    private SpecField(PropertyInfo property, SpecField? parent)
    {
        this.parent = parent;
        Property = property;
        Name = JsonNamingPolicy.CamelCase.ConvertName(property.Name);
        Path = parent is null ? Name : $"{parent.Path}.{Name}";
        Type = Nullable.GetUnderlyingType(property.PropertyType) ?? property.PropertyType;
        Default = IsRequired ? null : property.GetValue(Activator.CreateInstance(property.DeclaringType!));
        Fields = IsSection ? FieldsOf(Type, this) : ItemType is { } item && !IsTextList ? FieldsOf(item, this) : [];
        Limits = [.. property.GetCustomAttributes<LimitAttribute>().Select(limit => limit.ApplyTo(this))];
    }

    /// <summary>This list and the next are those of a volume.</summary>
    public static IReadOnlyList<SpecField> TopLevel { get; } = Of<ReplicatedVolumeSpec>();

    public static IReadOnlyList<SpecField> All { get; } = [.. TopLevel.SelectMany(top => top.WithDescendants())];

    public PropertyInfo Property { get; }

    public string Name { get; }

    /// <summary>The path below <c>spec</c>, such as <c>failover.heartbeatTimeout</c>.</summary>
    public string Path { get; }

    /// <summary>
    /// The nearest list or optional section above this field. The CEL rules of the field's limits are attached to it, so the API server
    /// evaluates them for each item, or if the section is present. Null stands for the spec.
    /// </summary>
    public SpecField? Scope => parent is { ItemType: null, MayBeAbsent: false } ? parent.Scope : parent;

    public string PathInScope => Scope is { } scope ? Path[(scope.Path.Length + 1)..] : Path;

    public Type Type { get; }

    /// <summary>The initial value of the property. Null if the field is required or has no default.</summary>
    public object? Default { get; }

    /// <summary>The fields of a section, or of each item of a list.</summary>
    public IReadOnlyList<SpecField> Fields { get; }

    public IReadOnlyList<FieldLimit> Limits { get; }

    public bool IsRequired => Property.IsDefined(typeof(RequiredMemberAttribute));

    public bool IsImmutable => Property.IsDefined(typeof(ImmutableAttribute));

    public bool IsSection => Type.IsClass && Type != typeof(string);

    public bool MayBeAbsent => !IsRequired && Default is null;

    public bool IsInList => parent is { ItemType: not null } or { IsInList: true };

    public bool IsTextList => ItemType == typeof(string);

    public bool IsMap => Type == typeof(IReadOnlyDictionary<string, string>);

    /// <summary>Null unless the field is a list.</summary>
    public Type? ItemType =>
        Type.IsGenericType && Type.GetGenericTypeDefinition() == typeof(IReadOnlyList<>) ? Type.GenericTypeArguments[0] : null;

    /// <summary>The top-level fields of a spec.</summary>
    public static IReadOnlyList<SpecField> Of<TSpec>() => FieldsOf(typeof(TSpec), null);

    /// <summary>This field and all fields below it.</summary>
    public IEnumerable<SpecField> WithDescendants() => Fields.SelectMany(inner => inner.WithDescendants()).Prepend(this);

    public object? ValueIn(ReplicatedVolumeSpec spec) =>
        (parent is null ? spec : parent.ValueIn(spec)) is { } section ? Property.GetValue(section) : null;

    /// <summary>Parses a single value as a manifest spells it. The limits are not checked.</summary>
    public bool TryParse(string text, [NotNullWhen(true)] out object? value, out string error)
    {
        (value, string expected) = Parse(text);
        error = value is null ? $"'{text}' is not {expected}" : "";
        return value is not null;
    }

    private (object? Value, string Expected) Parse(string text) => Type switch
    {
        { IsEnum: true } =>
            (Choice.Names(Type).Contains(text) ? Enum.Parse(Type, text) : null, "one of " + string.Join(", ", Choice.Names(Type))),
        _ when Type == typeof(string) => (text, "text"),
        _ when Type == typeof(bool) => (bool.TryParse(text, out bool flag) ? flag : null, "true or false"),
        _ when Type == typeof(int) => (int.TryParse(text, CultureInfo.InvariantCulture, out int n) ? n : null, "a whole number"),
        _ when Type == typeof(long) => (long.TryParse(text, CultureInfo.InvariantCulture, out long n) ? n : null, "a whole number"),
        _ when Type == typeof(Duration) => (Duration.TryParse(text, out Duration time) ? time : null, "a duration: " + Duration.Allowed),
        _ when Type == typeof(ByteQuantity) =>
            (ByteQuantity.TryParse(text, out ByteQuantity bytes) ? bytes : null, "a quantity: " + ByteQuantity.Allowed),
        _ => throw new NotSupportedException($"spec.{Path}: add a parser for {Type} to {nameof(SpecField)}"),
    };

    private static SpecField[] FieldsOf(Type section, SpecField? parent) =>
        [.. section.GetProperties().Where(p => p.CanWrite).OrderBy(p => p.MetadataToken).Select(p => new SpecField(p, parent))];
}
