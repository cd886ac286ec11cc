using System.Buffers;
using System.Buffers.Binary;
using System.Numerics;
using System.Security.Cryptography;
using Colo.Linux;
using Org.BouncyCastle.Crypto.Macs;
using Org.BouncyCastle.Crypto.Parameters;

namespace Colo.Backup.Restic;

/// <summary>restic's encryption: a nonce, the text in AES-256-CTR, and a Poly1305-AES tag. It works in place. Thread-safe.</summary>
/// <param name="bytes">The AES key, then the tag's keys k and r.</param>
internal sealed class CipherKey(byte[] bytes)
{
    public const int Bytes = 64;
    public const int NonceBytes = 16;
    public const int Overhead = NonceBytes + TagBytes;

    private const int TagBytes = 16;
    private const int BlockBytes = 16;

    /// <summary>The key stream stays in the CPU's first cache.</summary>
    private const int StreamBytes = 16 << 10;

    public byte[] Encrypt { get; } = bytes[..32];

    public byte[] K { get; } = bytes[32..48];

    public byte[] R { get; } = bytes[48..];

    /// <summary>The text of a message, between the room for its nonce and its tag.</summary>
    public static Span<byte> TextOf(Span<byte> message) => message[NonceBytes..^TagBytes];

    public byte[] SealCopy(ReadOnlySpan<byte> text)
    {
        byte[] message = new byte[text.Length + Overhead];
        text.CopyTo(TextOf(message));
        Seal(message);
        return message;
    }

    public void Seal(Span<byte> message)
    {
        RandomNumberGenerator.Fill(message[..NonceBytes]);
        ApplyKeyStream(message);
        ComputeTag(message, message[^TagBytes..]);
    }

    /// <returns>False if the key is wrong or the message is damaged. It is then unchanged.</returns>
    public bool TryOpen(Span<byte> message)
    {
        if (message.Length < Overhead)
        {
            return false;
        }

        Span<byte> tag = stackalloc byte[TagBytes];
        ComputeTag(message, tag);
        if (!CryptographicOperations.FixedTimeEquals(tag, message[^TagBytes..]))
        {
            return false;
        }

        ApplyKeyStream(message);
        return true;
    }

    private static void Xor(Span<byte> text, ReadOnlySpan<byte> stream)
    {
        int at = 0;
        for (; at <= text.Length - Vector<byte>.Count; at += Vector<byte>.Count)
        {
            (new Vector<byte>(text[at..]) ^ new Vector<byte>(stream[at..])).CopyTo(text[at..]);
        }

        for (; at < text.Length; at++)
        {
            text[at] ^= stream[at];
        }
    }

    private void ComputeTag(Span<byte> message, Span<byte> tag)
    {
        using Aes aes = Aes.Create();
        aes.Key = K;
        byte[] oneTimeKey = [.. R, .. aes.EncryptEcb(message[..NonceBytes], PaddingMode.None)];
        if (OpenSslPoly1305.IsSupported)
        {
            OpenSslPoly1305.Compute(oneTimeKey, TextOf(message), tag);
            return;
        }

        Poly1305 mac = new();
        mac.Init(new KeyParameter(oneTimeKey));
        mac.BlockUpdate(TextOf(message));
        mac.DoFinal(tag);
    }

    /// <summary>.NET has no counter mode. Its key stream is the encryption of the counters (NIST SP 800-38A, 6.5).</summary>
    private void ApplyKeyStream(Span<byte> message)
    {
        using Aes aes = Aes.Create();
        (aes.Key, aes.Mode, aes.Padding) = (Encrypt, CipherMode.ECB, PaddingMode.None);
        using ICryptoTransform cipher = aes.CreateEncryptor();
        byte[] stream = ArrayPool<byte>.Shared.Rent(StreamBytes);
        (ulong high, ulong low) = (BinaryPrimitives.ReadUInt64BigEndian(message), BinaryPrimitives.ReadUInt64BigEndian(message[8..]));
        for (Span<byte> text = TextOf(message); !text.IsEmpty;)
        {
            int length = Math.Min(text.Length, StreamBytes), filled = 0;
            for (; filled < length; filled += BlockBytes)
            {
                Span<byte> counter = stream.AsSpan(filled, BlockBytes);
                BinaryPrimitives.WriteUInt64BigEndian(counter, high);
                BinaryPrimitives.WriteUInt64BigEndian(counter[8..], low);
                high += ++low == 0 ? 1u : 0u;
            }

            cipher.TransformBlock(stream, 0, filled, stream, 0);
            Xor(text[..length], stream);
            text = text[length..];
        }

        ArrayPool<byte>.Shared.Return(stream, clearArray: true);
    }
}
