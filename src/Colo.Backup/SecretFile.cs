using Colo.Contracts;

namespace Colo.Backup;

/// <inheritdoc cref="SecretText"/>
internal static class SecretFile
{
    private const int MaxBytes = 64 << 10;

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

        ReadOnlySpan<byte> secret = content.Length > MaxBytes
            ? throw new BackupException(FailureReason.InvalidTarget, $"{path} is larger than {MaxBytes} bytes")
            : SecretText.OfFile(content);
        return secret.IsEmpty ? throw new BackupException(FailureReason.InvalidTarget, $"{path} is empty") : new(secret.ToArray());
    }

    /// <summary>A key becomes part of an HTTP header.</summary>
    public static Secret ReadKey(string path) => Read(path) is { } key && !key.RevealBytes().AsSpan().ContainsAnyInRange((byte)0, (byte)' ')
        ? key
        : throw new BackupException(FailureReason.InvalidTarget, $"{path} must contain only the key, on one line");
}
