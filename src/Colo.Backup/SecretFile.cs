using System.Buffers;
using System.Text;
using Colo.Contracts;

namespace Colo.Backup;

/// <summary>Reads a secret as restic reads its password file: without a byte order mark and the white space around it.</summary>
internal static class SecretFile
{
    private const int MaxBytes = 64 << 10;

    /// <returns>UTF-8, unless the file contains other bytes. They stay as they are.</returns>
    public static Secret Read(string path)
    {
        byte[] content = new byte[MaxBytes + 1];
        try
        {
            using FileStream file = File.OpenRead(path);
            content = content[..file.ReadAtLeast(content, content.Length, throwOnEndOfStream: false)];
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new BackupException(FailureReason.InvalidTarget, $"cannot read {path}: {e.Message}");
        }

        ReadOnlySpan<byte> secret = Trim(content switch
        {
            { Length: > MaxBytes } => throw new BackupException(FailureReason.InvalidTarget, $"{path} is larger than {MaxBytes} bytes"),
            [0xef, 0xbb, 0xbf, .. byte[] rest] => rest,
            [0xff, 0xfe, .. byte[] rest] => Encoding.Convert(Encoding.Unicode, Encoding.UTF8, rest),
            [0xfe, 0xff, .. byte[] rest] => Encoding.Convert(Encoding.BigEndianUnicode, Encoding.UTF8, rest),
            _ => content,
        });
        return secret.IsEmpty ? throw new BackupException(FailureReason.InvalidTarget, $"{path} is empty") : new(secret.ToArray());
    }

    /// <summary>A key becomes part of an HTTP header.</summary>
    public static Secret ReadKey(string path) => Read(path) is { } key && !key.RevealBytes().AsSpan().ContainsAnyInRange((byte)0, (byte)' ')
        ? key
        : throw new BackupException(FailureReason.InvalidTarget, $"{path} must contain only the key, on one line");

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
