using System.Text;
using System.Text.Json;

namespace Colo.Contracts;

/// <summary>A password or a key. It never prints, also not as part of a record, a tuple, a log line or JSON.</summary>
public sealed class Secret(byte[] value)
{
    public const string Mark = "[secret]";

    public Secret(string text)
        : this(Encoding.UTF8.GetBytes(text))
    {
    }

    public byte[] RevealBytes() => value;

    public string Reveal() => Encoding.UTF8.GetString(value);

    /// <summary>Cleans a text of another program, which may quote the secret that it was given.</summary>
    public string RemoveFrom(string text)
    {
        string plain = Reveal();
        string[] forms =
        [
            Convert.ToHexString(value), Convert.ToBase64String(value).TrimEnd('='), Uri.EscapeDataString(plain),
            JsonEncodedText.Encode(plain).Value, plain,
        ];
        return value.Length == 0
            ? text
            : forms.Aggregate(text, (rest, form) => rest.Replace(form, Mark, StringComparison.OrdinalIgnoreCase));
    }

    public override string ToString() => Mark;
}
