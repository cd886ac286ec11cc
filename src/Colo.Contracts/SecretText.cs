using System.Buffers;
using System.Text;

namespace Colo.Contracts;

/// <summary>Reads a secret as restic reads its password file: without a byte order mark and the white space around it.</summary>
public static class SecretText
{
    /// <returns>UTF-8, unless the file contains other bytes. They stay as they are.</returns>
    public static ReadOnlySpan<byte> OfFile(byte[] content) => Trim(content switch
    {
        [0xef, 0xbb, 0xbf, .. byte[] rest] => rest,
        [0xff, 0xfe, .. byte[] rest] => Encoding.Convert(Encoding.Unicode, Encoding.UTF8, rest),
        [0xfe, 0xff, .. byte[] rest] => Encoding.Convert(Encoding.BigEndianUnicode, Encoding.UTF8, rest),
        _ => content,
    });

    private static ReadOnlySpan<byte> Trim(ReadOnlySpan<byte> text)
    {
        while (Rune.DecodeFromUtf8(text, out Rune first, out int length) == OperationStatus.Done && Rune.IsWhiteSpace(first))
        {
            text = text[length..];
        }

        while (Rune.DecodeLastFromUtf8(text, out Rune last, out int length) == OperationStatus.Done && Rune.IsWhiteSpace(last))
        {
            text = text[..^length];
        }

        return text;
    }
}
