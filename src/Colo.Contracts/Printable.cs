namespace Colo.Contracts;

/// <summary>Removes control characters from untrusted text. They could forge log lines or send commands to a terminal.</summary>
public static class Printable
{
    /// <summary>Line breaks stay.</summary>
    public static string Of(string text) =>
        text.AsSpan().ContainsAnyExceptInRange(' ', '~') ? string.Concat(text.Select(c => IsUnsafe(c) ? '?' : c)) : text;

    public static string Of(string text, int maxLength) =>
        text.Length <= maxLength ? Of(text) : Of(text[..(char.IsHighSurrogate(text[maxLength - 1]) ? maxLength - 1 : maxLength)]) + "...";

    /// <summary>Bidirectional overrides are unsafe too, because they can disguise a line.</summary>
    private static bool IsUnsafe(char c) =>
        (char.IsControl(c) && c != '\n') || c is (>= '\u202a' and <= '\u202e') or (>= '\u2066' and <= '\u2069');
}
