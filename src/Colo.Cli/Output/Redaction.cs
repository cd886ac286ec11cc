using System.Text.Json.Nodes;
using System.Text.RegularExpressions;
using Colo.Contracts;

namespace Colo.Cli.Output;

/// <summary>Removes secrets. An object keeps the text of listed fields only. All text loses what looks like a credential.</summary>
internal static partial class Redaction
{
    public const string Mark = "REDACTED";

    private const string SecretWord =
        "(password|passwd|passphrase|token|secret|credentials?|signature|authorization|cookie|(api|access|secret|private)[-_]?key)";

    private const RegexOptions Options = RegexOptions.ExplicitCapture | RegexOptions.IgnoreCase;

    public static string OfText(string text)
    {
        text = PrivateKey.Replace(ExportTicket.RemoveFrom(text), Mark);
        text = Url.Replace(text, url => url.Groups["scheme"].Value + HostOf(url.Groups["rest"].Value));
        return Credential.Replace(text, "${keep}" + Mark);
    }

    /// <param name="field">The name under which the node stands.</param>
    /// <param name="parent">The name of the object that has this field.</param>
    public static JsonNode? OfObject(JsonNode? node, string field = "", string parent = "") => node switch
    {
        JsonObject map => new JsonObject(
            map.Where(p => p.Key != "managedFields").Select(p => KeyValuePair.Create(p.Key, OfObject(p.Value, p.Key, field)))),
        JsonArray list => new JsonArray(
            [.. list.Select((item, i) => i > 0 && IsSecretFlag(list[i - 1]) ? JsonValue.Create(Mark) : OfObject(item, field, parent))]),
        JsonValue value when value.TryGetValue(out string? text) => JsonValue.Create(ListedFields.Has(parent, field) ? OfText(text) : Mark),
        _ => node?.DeepClone(),
    };

    private static bool IsSecretFlag(JsonNode? node) =>
        node is JsonValue value && value.TryGetValue(out string? text) && text.StartsWith('-') && SecretName.IsMatch(text);

    /// <summary>Removes the path too, because it is the secret of a shared link.</summary>
    private static string HostOf(string rest)
    {
        int end = rest.AsSpan().IndexOfAny('/', '?', '#') is >= 0 and var found ? found : rest.Length;
        int at = rest.LastIndexOf('@');
        string path = end == rest.Length || OwnPath.IsMatch(rest[end..]) ? rest[end..] : "/" + Mark;

        // A later @ may end a password with an unescaped slash.
        return at > end ? Mark : (at < 0 ? "" : Mark + "@") + rest[(at + 1)..end] + path;
    }

    /// <summary>A probe, or the export of a secondary, which is a volume's UID and a term.</summary>
    [GeneratedRegex(@"\A/(healthz|readyz|[0-9a-f-]{36}%40\d+)[:,.]?\z", Options)]
    private static partial Regex OwnPath { get; }

    /// <summary>The second form is a line of a key whose start was cut off with the start of the log.</summary>
    [GeneratedRegex(
        @"-----BEGIN [A-Z ]*PRIVATE KEY-----[\s\S]*?(-----END [A-Z ]*-----|\z)|\A[A-Z0-9+/=\s]*-----END [A-Z ]*PRIVATE KEY-----", Options)]
    private static partial Regex PrivateKey { get; }

    [GeneratedRegex("""(?<scheme>(?<!unix)://)(?<rest>([^\s"]|"(?![\s,:}\]]))*[^\s"\\])""", Options)]
    private static partial Regex Url { get; }

    [GeneratedRegex(
        """(?<keep>(authorization|cookie): )[^\r\n]+"""
        + "|(?<keep>" + SecretWord + """(\\?"|\\u0022|')? ?[=:] *)"""
        + """("(\\.|[^"\\\n])*"|\\".*?\\"|\\u0022.*?\\u0022|'[^'\n]*'|(bearer )?\S+)"""
        + """|(?<keep>\b(bearer|basic) )[\w.~+/=-]{8,}"""
        + """|(?<keep>\?)[\w.%-]+=[^\s"]+"""
        + """|(?<![^\s"'=])[\w.%-]+:[^\s"/]{1,256}(?=@(?!sha256:)[\w\[])"""
        + """|\beyJ[\w-]{8,}\.[\w-]+\.[\w-]*""",
        Options)]
    private static partial Regex Credential { get; }

    [GeneratedRegex(SecretWord + "$", Options)]
    private static partial Regex SecretName { get; }
}
