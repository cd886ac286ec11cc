using System.Buffers;
using System.Runtime.InteropServices;
using System.Security.Cryptography;

namespace Colo.Backup.Restic;

/// <summary>A SHA-256 hash. It names a blob by its plain text, and a file by its stored bytes.</summary>
[StructLayout(LayoutKind.Sequential)]
internal readonly record struct BlobId(ulong A, ulong B, ulong C, ulong D)
{
    public const int Bytes = 32;
    public const int Digits = 64;

    public static BlobId Of(ReadOnlySpan<byte> content)
    {
        Span<byte> hash = stackalloc byte[Bytes];
        SHA256.HashData(content, hash);
        return From(hash);
    }

    public static BlobId From(ReadOnlySpan<byte> hash) => MemoryMarshal.Read<BlobId>(hash);

    public static bool IsName(string? text) => text is { Length: Digits } && text.All(char.IsAsciiHexDigitLower);

    public static BlobId Parse(string name) => From(Convert.FromHexString(name));

    public static BlobId Parse(ReadOnlySpan<byte> digits)
    {
        Span<byte> hash = stackalloc byte[Bytes];
        return digits.Length == Digits && Convert.FromHexString(digits, hash, out _, out _) == OperationStatus.Done
            ? From(hash)
            : throw new FormatException("an ID is not 64 hexadecimal digits");
    }

    public void CopyTo(Span<byte> destination) => MemoryMarshal.Write(destination, in this);

    public void Format(Span<byte> digits)
    {
        Span<byte> hash = stackalloc byte[Bytes];
        CopyTo(hash);
        Convert.TryToHexStringLower(hash, digits, out _);
    }

    public byte[] ToArray()
    {
        byte[] hash = new byte[Bytes];
        CopyTo(hash);
        return hash;
    }

    /// <summary>The hash is seeded, so a guest cannot write blocks that collide in a table.</summary>
    public override int GetHashCode() => HashCode.Combine(A, B);

    public override string ToString() => Convert.ToHexStringLower(ToArray());
}
