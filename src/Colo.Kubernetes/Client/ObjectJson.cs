using System.Diagnostics.CodeAnalysis;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;
using k8s;
using k8s.Models;

namespace Colo.Kubernetes;

internal static class ObjectJson
{
    /// <summary>
    /// The client library's options, because its converters for times and quantities are not public. managedFields are skipped, because
    /// they are not needed and any user who may edit an object can inflate them.
    /// </summary>
    public static readonly JsonSerializerOptions Options = OptionsOfTheClient();

    /// <summary>A user can nest an object deeper than .NET's default limit. That must not break the rest of a list.</summary>
    public static Utf8JsonReader Open(ReadOnlySpan<byte> json) => new(json, new JsonReaderOptions { MaxDepth = int.MaxValue });

    public static Resource<T> Read<T>(ReadOnlySpan<byte> json, ResourceType<T> type)
    {
        T value = JsonSerializer.Deserialize<T>(json, type.JsonOptions) ?? throw new JsonException("the object is null");
        V1ObjectMeta metadata = value is IMetadata<V1ObjectMeta> { Metadata: { } own } ? own : ReadMetadata(json);
        if (string.IsNullOrEmpty(metadata.Name))
        {
            throw new JsonException("the object has no metadata.name");
        }

        return new Resource<T>(metadata, value);
    }

    /// <summary>Returns false if the object is not a valid <typeparamref name="T"/>. Throws only for invalid JSON.</summary>
    public static bool TryRead<T>(
        ReadOnlySpan<byte> json, ResourceType<T> type, [NotNullWhen(true)] out Resource<T>? resource, out UnreadableObject unreadable)
    {
        unreadable = default;
        try
        {
            if (json.Length > type.MaxObjectBytes && json.Length - ManagedBytes(json) is var bytes && bytes > type.MaxObjectBytes)
            {
                throw new JsonException(
                    $"the object has {bytes >> 10} KiB, and at most {type.MaxObjectBytes >> 10} KiB are allowed: "
                    + "remove labels, annotations or finalizers");
            }

            resource = Read(json, type);
            return true;
        }
        catch (Exception e) when (e is not (OutOfMemoryException or ApiException))
        {
            // Converters and constructors of T may throw anything. One bad object must not hide the others.
            resource = null;
            unreadable = new UnreadableObject(ReadIdentity(json), e.Message);
            return false;
        }
    }

    /// <summary>Reads name, namespace, UID and version, even if the rest of the object is invalid.</summary>
    public static V1ObjectMeta ReadIdentity(ReadOnlySpan<byte> json)
    {
        V1ObjectMeta identity = new() { Name = "", ResourceVersion = "" };
        Utf8JsonReader reader = Open(json);
        if (!TryFindProperty(ref reader, "metadata"u8) || reader.TokenType != JsonTokenType.StartObject)
        {
            return identity;
        }

        while (reader.Read() && reader.TokenType == JsonTokenType.PropertyName)
        {
            string? property = reader.GetString();
            reader.Read();
            string text = reader.TokenType == JsonTokenType.String ? reader.GetString()! : "";
            reader.Skip();
            switch (property)
            {
                case "name":
                    identity.Name = text;
                    break;
                case "namespace":
                    identity.NamespaceProperty = text;
                    break;
                case "uid":
                    identity.Uid = text;
                    break;
                case "resourceVersion":
                    identity.ResourceVersion = text;
                    break;
            }
        }

        return identity;
    }

    private static long ManagedBytes(ReadOnlySpan<byte> json)
    {
        Utf8JsonReader reader = Open(json);
        if (!TryFindProperty(ref reader, "metadata"u8))
        {
            return 0;
        }

        reader = Open(json[(int)reader.TokenStartIndex..]);
        if (!TryFindProperty(ref reader, "managedFields"u8))
        {
            return 0;
        }

        long start = reader.TokenStartIndex;
        reader.Skip();
        return reader.BytesConsumed - start;
    }

    private static V1ObjectMeta ReadMetadata(ReadOnlySpan<byte> json)
    {
        Utf8JsonReader reader = Open(json);
        if (!TryFindProperty(ref reader, "metadata"u8))
        {
            throw new JsonException("the object has no metadata");
        }

        return JsonSerializer.Deserialize<V1ObjectMeta>(ref reader, Options) ?? throw new JsonException("metadata is null");
    }

    /// <summary>Leaves the reader on the value of that property of the outermost object.</summary>
    public static bool TryFindProperty(ref Utf8JsonReader reader, ReadOnlySpan<byte> name)
    {
        if (!reader.Read() || reader.TokenType != JsonTokenType.StartObject)
        {
            throw new JsonException("not a JSON object");
        }

        while (reader.Read() && reader.TokenType == JsonTokenType.PropertyName)
        {
            bool found = reader.ValueTextEquals(name);
            reader.Read();
            if (found)
            {
                return true;
            }

            reader.Skip();
        }

        return false;
    }

    private static JsonSerializerOptions OptionsOfTheClient()
    {
        JsonSerializerOptions? options = null;
        KubernetesJson.AddJsonOptions(o => options = o);
        if (options is null)
        {
            throw new InvalidOperationException("the Kubernetes client has no JSON options");
        }

        return new(options) { TypeInfoResolver = options.TypeInfoResolver!.WithAddedModifier(SkipManagedFields) };
    }

    private static void SkipManagedFields(JsonTypeInfo type)
    {
        if (type.Type == typeof(V1ObjectMeta) && type.Properties.FirstOrDefault(p => p.Name == "managedFields") is { } managed)
        {
            type.Properties.Remove(managed);
        }
    }
}
