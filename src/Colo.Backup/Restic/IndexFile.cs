using System.Buffers;
using System.Text.Json;

namespace Colo.Backup.Restic;

/// <summary>The JSON of a file in index/. It avoids an object for each blob, because a TiB has two million.</summary>
internal static class IndexFile
{
    public static ReadOnlySpan<byte> Write(IEnumerable<Pack> packs)
    {
        ArrayBufferWriter<byte> buffer = new();
        using Utf8JsonWriter json = new(buffer);
        Span<byte> digits = stackalloc byte[BlobId.Digits];
        json.WriteStartObject();
        json.WriteStartArray("packs"u8);
        foreach (Pack pack in packs)
        {
            json.WriteStartObject();
            json.WriteString("id"u8, pack.Id.ToString());
            json.WriteStartArray("blobs"u8);
            foreach (PackedBlob blob in pack.Blobs)
            {
                blob.Id.Format(digits);
                json.WriteStartObject();
                json.WriteString("id"u8, digits);
                json.WriteString("type"u8, blob.IsTree ? "tree"u8 : "data"u8);
                json.WriteNumber("offset"u8, blob.Offset);
                json.WriteNumber("length"u8, blob.StoredBytes);
                json.WriteNumber("uncompressed_length"u8, blob.PlainBytes);
                json.WriteEndObject();
            }

            json.WriteEndArray();
            json.WriteEndObject();
        }

        json.WriteEndArray();
        json.WriteEndObject();
        json.Flush();
        return buffer.WrittenSpan;
    }

    public static List<Pack> Read(ReadOnlySpan<byte> text)
    {
        List<Pack> packs = [];
        Utf8JsonReader json = new(text);
        json.Read();
        while (NextProperty(ref json, out ReadOnlySpan<byte> name))
        {
            while (name.SequenceEqual("packs"u8) && NextObject(ref json))
            {
                packs.Add(ReadPack(ref json));
            }

            json.Skip();
        }

        return packs;
    }

    private static Pack ReadPack(ref Utf8JsonReader json)
    {
        Pack pack = new(default, []);
        while (NextProperty(ref json, out ReadOnlySpan<byte> name))
        {
            pack = name.SequenceEqual("id"u8) ? pack with { Id = BlobId.Parse(json.ValueSpan) } : pack;
            while (name.SequenceEqual("blobs"u8) && NextObject(ref json))
            {
                pack.Blobs.Add(ReadBlob(ref json));
            }

            json.Skip();
        }

        return pack;
    }

    private static PackedBlob ReadBlob(ref Utf8JsonReader json)
    {
        PackedBlob blob = default;
        while (NextProperty(ref json, out ReadOnlySpan<byte> name))
        {
            blob = name.SequenceEqual("id"u8) ? blob with { Id = BlobId.Parse(json.ValueSpan) }
                : name.SequenceEqual("type"u8) ? blob with { IsTree = json.ValueTextEquals("tree"u8) }
                : name.SequenceEqual("offset"u8) ? blob with { Offset = json.GetUInt32() }
                : name.SequenceEqual("length"u8) ? blob with { StoredBytes = json.GetInt32() }
                : name.SequenceEqual("uncompressed_length"u8) ? blob with { PlainBytes = json.GetUInt32() }
                : blob;
            json.Skip();
        }

        return blob.StoredBytes >= CipherKey.Overhead ? blob : throw new FormatException($"blob {blob.Id} is too short");
    }

    /// <summary>Moves to the value of the object's next property.</summary>
    private static bool NextProperty(scoped ref Utf8JsonReader json, out ReadOnlySpan<byte> name)
    {
        bool found = json.Read() && json.TokenType == JsonTokenType.PropertyName;
        name = json.ValueSpan;
        return found && json.Read();
    }

    /// <summary>Moves into the array's next element. Go writes an empty list as null.</summary>
    private static bool NextObject(ref Utf8JsonReader json) =>
        json.TokenType != JsonTokenType.Null && json.Read() && json.TokenType == JsonTokenType.StartObject;
}
