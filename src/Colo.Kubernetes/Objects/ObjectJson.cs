using System.Text.Json;
using k8s;
using k8s.Models;

namespace Colo.Kubernetes;

/// <summary>An object of a list or watch. <paramref name="Unreadable"/> is valid if <paramref name="Resource"/> is null.</summary>
/// <param name="Bytes">An estimate of its memory.</param>
internal readonly record struct ParsedObject<T>(Resource<T>? Resource, long Bytes, UnreadableObject Unreadable)
{
    public V1ObjectMeta Metadata => Resource?.Metadata ?? Unreadable.Metadata;

    public ObjectKey Key => ObjectKey.Of(Metadata);
}

internal static class ObjectJson
{
    /// <summary>A parser's message may quote the object.</summary>
    private const int MaxReasonLength = 400;

    /// <summary>The client library's options, because its converters for times and quantities are not public.</summary>
    public static readonly JsonSerializerOptions Options = OptionsOfTheClient();

    public static ParsedObject<T> Parse<T>(ObjectScanner scanned, ResourceType<T> type)
    {
        string? fault = scanned.Excess;
        try
        {
            if (fault is null)
            {
                return new(Read(scanned.Json, type), scanned.ParsedBytes, default);
            }
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            // Converters and constructors of T may throw anything. One bad object must not hide the others.
            fault = e.Message[..Math.Min(e.Message.Length, MaxReasonLength)];
        }

        return new(null, 0, new(scanned.Identity, fault));
    }

    private static Resource<T> Read<T>(ReadOnlySpan<byte> json, ResourceType<T> type)
    {
        T value = JsonSerializer.Deserialize<T>(json, type.JsonOptions) ?? throw new JsonException("the object is null");
        V1ObjectMeta metadata = value is IMetadata<V1ObjectMeta> { Metadata: { } own } ? own : ReadMetadata(json);
        if (string.IsNullOrEmpty(metadata.Name))
        {
            throw new JsonException("the object has no metadata.name");
        }

        return new Resource<T>(metadata, value);
    }

    private static V1ObjectMeta ReadMetadata(ReadOnlySpan<byte> json)
    {
        Utf8JsonReader reader = new(json, new JsonReaderOptions { MaxDepth = int.MaxValue });
        reader.Read();
        while (reader.Read() && reader.TokenType == JsonTokenType.PropertyName)
        {
            if (reader.ValueTextEquals("metadata"u8))
            {
                return JsonSerializer.Deserialize<V1ObjectMeta>(ref reader, Options) ?? throw new JsonException("metadata is null");
            }

            reader.Skip();
        }

        throw new JsonException("the object has no metadata");
    }

    private static JsonSerializerOptions OptionsOfTheClient()
    {
        JsonSerializerOptions? options = null;
        KubernetesJson.AddJsonOptions(o => options = o);
        return new(options ?? throw new InvalidOperationException("the Kubernetes client has no JSON options"));
    }
}
