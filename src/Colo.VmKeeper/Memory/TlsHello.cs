using System.Buffers.Binary;
using System.Security.Cryptography;
using System.Text;

namespace Colo.VmKeeper;

/// <summary>
/// The first record that a sending QEMU writes. A ClientHello of TLS 1.3 with one pre-shared key ends with a binder, which only a holder
/// of that key can compute (RFC 8446, sections 4.2.11.2 and 7.1).
/// </summary>
internal static class TlsHello
{
    public const int MaxRecordBytes = HeaderBytes + (1 << 14);

    private const int HeaderBytes = 5;
    private const byte Handshake = 22;
    private const int HashBytes = SHA256.HashSizeInBytes;

    /// <summary>The length of the list, the length of its only binder, and the binder.</summary>
    private const int BinderListBytes = 2 + 1 + HashBytes;

    /// <param name="received">The first bytes of a connection.</param>
    /// <returns>Null if the record is still incomplete.</returns>
    public static bool? Proves(ReadOnlySpan<byte> received, byte[] key)
    {
        if (received.Length < HeaderBytes)
        {
            return null;
        }

        int length = BinaryPrimitives.ReadUInt16BigEndian(received[3..]);
        if (received[0] != Handshake || length is <= BinderListBytes or > MaxRecordBytes - HeaderBytes)
        {
            return false;
        }

        if (received.Length < HeaderBytes + length)
        {
            return null;
        }

        ReadOnlySpan<byte> hello = received.Slice(HeaderBytes, length);
        byte[] binderKey = Expand(HKDF.Extract(HashAlgorithmName.SHA256, key), "ext binder", SHA256.HashData([]));
        byte[] binder = HMACSHA256.HashData(Expand(binderKey, "finished", []), SHA256.HashData(hello[..^BinderListBytes]));
        return CryptographicOperations.FixedTimeEquals(binder, hello[^HashBytes..]);
    }

    private static byte[] Expand(byte[] secret, string label, byte[] context)
    {
        byte[] name = Encoding.ASCII.GetBytes("tls13 " + label);
        byte[] info = [0, HashBytes, (byte)name.Length, .. name, (byte)context.Length, .. context];
        return HKDF.Expand(HashAlgorithmName.SHA256, secret, HashBytes, info);
    }
}
