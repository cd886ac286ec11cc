using System.Globalization;
using System.Text.Json;

namespace Colo.VmKeeper;

/// <summary>A part of a message from QEMU, which is not trusted. A value of the wrong type throws <see cref="IOException"/>.</summary>
/// <param name="source">Names the message in errors.</param>
internal readonly struct QmpValue(string source, JsonElement element)
{
    public bool Exists => element.ValueKind != JsonValueKind.Undefined;

    public string Text => Read(value => value.GetString()) ?? throw Malformed();

    public string? OptionalText => Exists ? Text : null;

    public long? OptionalNumber => Exists ? Read(value => value.GetInt64()) : null;

    public double? OptionalFraction => Exists ? Read(value => value.GetDouble()) : null;

    public bool IsTrue => Read(value => value.GetBoolean());

    /// <summary>The text is either PORT or ADDRESS:PORT,OPTIONS.</summary>
    public int Port =>
        ushort.TryParse(Text.Split(',')[0].Split(':')[^1], CultureInfo.InvariantCulture, out ushort port) ? port : throw Malformed();

    public IEnumerable<QmpValue> Items => Read(value => value.EnumerateArray()).Select(Part);

    /// <summary>The members of a value that does not exist do not exist either.</summary>
    public QmpValue this[string name] =>
        Exists ? Part(Read(value => value.TryGetProperty(name, out JsonElement member) ? member : default)) : this;

    public QmpValue First(Func<QmpValue, bool> matches) =>
        Items.FirstOrDefault(matches) is { Exists: true } item ? item : throw Malformed();

    public QmpValue From(string command) => new(command, element);

    private QmpValue Part(JsonElement part) => new(source, part);

    private T Read<T>(Func<JsonElement, T> read)
    {
        try
        {
            return read(element);
        }
        catch (Exception e) when (e is InvalidOperationException or FormatException)
        {
            throw Malformed();
        }
    }

    private IOException Malformed() => new($"{source}: QEMU's answer is malformed");
}
