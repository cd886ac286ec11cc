using System.Buffers.Text;
using System.IO.Compression;
using System.Text;
using System.Text.RegularExpressions;

namespace Colo.Testing;

/// <summary>Searches output for an ASCII marker, also inside Base64, hexadecimal and gzip, and inside their combinations.</summary>
public static partial class Leaks
{
    private const int MaxLayers = 4;

    public static bool Contains(string text, string marker) => Contains(Encoding.UTF8.GetBytes(text), marker);

    public static bool Contains(byte[] bytes, string marker) => Decodings(bytes).Any(text => text.Contains(marker, StringComparison.Ordinal));

    /// <summary>The bytes as text, followed by everything that a part of them decodes to.</summary>
    public static IEnumerable<string> Decodings(byte[] bytes, int layers = MaxLayers)
    {
        string text = Encoding.Latin1.GetString(bytes);
        return layers == 0 ? [text] : Unwrap(bytes, text).SelectMany(inner => Decodings(inner, layers - 1)).Prepend(text);
    }

    private static IEnumerable<byte[]> Unwrap(byte[] bytes, string text)
    {
        if (bytes is [0x1f, 0x8b, ..])
        {
            yield return Gunzip(bytes);
            yield break;
        }

        foreach (Match match in Encoded.Matches(text.Replace(@"\u002B", "+", StringComparison.OrdinalIgnoreCase)))
        {
            string run = match.Value.Replace('+', '-').Replace('/', '_');
            if (run.Length % 2 == 0 && run.All(char.IsAsciiHexDigit))
            {
                yield return Convert.FromHexString(run);
            }

            // A prefix of the same alphabet can shift the groups of four.
            for (int shift = 0; shift < 4; shift++)
            {
                yield return Base64Url.DecodeFromChars((run[shift..] + "AAA").AsSpan(0, (run.Length - shift + 3) / 4 * 4));
            }
        }
    }

    private static byte[] Gunzip(byte[] bytes)
    {
        using MemoryStream plain = new();
        using GZipStream gzip = new(new MemoryStream(bytes), CompressionMode.Decompress);
        try
        {
            gzip.CopyTo(plain);
        }
        catch (InvalidDataException)
        {
            // The bytes that were decompressed before the error may contain the marker.
        }

        return plain.ToArray();
    }

    [GeneratedRegex("[A-Za-z0-9+/_-]{12,}", RegexOptions.ExplicitCapture)]
    private static partial Regex Encoded { get; }
}
