using System.Buffers.Binary;
using System.Text;
using Colo.Nbd.Wire;

namespace Colo.Nbd.Server.Handshake;

/// <summary>Never reads ahead, so that plaintext sent before STARTTLS cannot pass as encrypted data.</summary>
internal sealed class OptionChannel(Stream stream)
{
    private const int OptionHeaderBytes = 16;
    private const int ReplyHeaderBytes = 20;

    /// <summary>A longer option closes the connection. No NBD client sends one.</summary>
    private const uint MaxDrainedBytes = NbdLimits.MaxPayloadBytes;

    public Stream Stream { get; set; } = stream;

    /// <summary>If TooBig is set, the data was discarded.</summary>
    public readonly record struct Received(NbdOption Option, byte[] Data, bool TooBig);

    public Received ReadOption()
    {
        Span<byte> header = stackalloc byte[OptionHeaderBytes];
        ReadExactly(header);
        ulong magic = BinaryPrimitives.ReadUInt64BigEndian(header);
        if (magic != NbdMagic.Option)
        {
            throw new HandshakeException($"invalid option magic 0x{magic:x16}");
        }

        NbdOption option = (NbdOption)BinaryPrimitives.ReadUInt32BigEndian(header[8..]);
        uint length = BinaryPrimitives.ReadUInt32BigEndian(header[12..]);
        if (length > NbdLimits.MaxOptionBytes)
        {
            Drain(option, length);
            return new(option, [], TooBig: true);
        }

        byte[] data = new byte[length];
        ReadExactly(data);
        return new(option, data, TooBig: false);
    }

    public void ReadExactly(Span<byte> destination)
    {
        try
        {
            Stream.ReadExactly(destination);
        }
        catch (EndOfStreamException e)
        {
            throw new HandshakeException("the client disconnected during the handshake", e);
        }
    }

    public void Write(ReadOnlySpan<byte> bytes)
    {
        Stream.Write(bytes);
        Stream.Flush();
    }

    public void Reply(NbdOption option, NbdOptionReply reply, ReadOnlySpan<byte> data = default)
    {
        byte[] message = new byte[ReplyHeaderBytes + data.Length];
        BinaryPrimitives.WriteUInt64BigEndian(message, NbdMagic.OptionReply);
        BinaryPrimitives.WriteUInt32BigEndian(message.AsSpan(8), (uint)option);
        BinaryPrimitives.WriteUInt32BigEndian(message.AsSpan(12), (uint)reply);
        BinaryPrimitives.WriteUInt32BigEndian(message.AsSpan(16), (uint)data.Length);
        data.CopyTo(message.AsSpan(ReplyHeaderBytes));
        Write(message);
    }

    public void ReplyError(NbdOption option, NbdOptionReply reply, string reason)
    {
        byte[] text = Encoding.UTF8.GetBytes(reason);
        Reply(option, reply, text.AsSpan(0, Math.Min(text.Length, NbdLimits.MaxStringBytes)));
    }

    private void Drain(NbdOption option, uint length)
    {
        if (length > MaxDrainedBytes)
        {
            throw new HandshakeException($"option {option} is too long: {length} bytes");
        }

        byte[] sink = new byte[NbdLimits.MaxOptionBytes];
        for (uint left = length; left > 0;)
        {
            int part = (int)Math.Min(left, (uint)sink.Length);
            ReadExactly(sink.AsSpan(0, part));
            left -= (uint)part;
        }
    }
}

/// <summary>Parses an option's data. Invalid data throws <see cref="Malformed"/>, which becomes NBD_REP_ERR_INVALID.</summary>
internal ref struct OptionPayload(ReadOnlySpan<byte> data)
{
    private static readonly UTF8Encoding StrictUtf8 = new(encoderShouldEmitUTF8Identifier: false, throwOnInvalidBytes: true);

    private ReadOnlySpan<byte> rest = data;

    public uint ReadUInt32() => BinaryPrimitives.ReadUInt32BigEndian(Take(4));

    public ushort ReadUInt16() => BinaryPrimitives.ReadUInt16BigEndian(Take(2));

    public string ReadString()
    {
        uint length = ReadUInt32();
        return length > NbdLimits.MaxStringBytes
            ? throw new Malformed($"a string of {length} bytes, more than {NbdLimits.MaxStringBytes}")
            : Decode(Take((int)length));
    }

    public string ReadRemainingString() => rest.Length > NbdLimits.MaxStringBytes
        ? throw new Malformed($"a string of {rest.Length} bytes, more than {NbdLimits.MaxStringBytes}")
        : Decode(Take(rest.Length));

    public readonly void RequireEnd()
    {
        if (!rest.IsEmpty)
        {
            throw new Malformed($"{rest.Length} bytes too many");
        }
    }

    private static string Decode(ReadOnlySpan<byte> bytes)
    {
        if (bytes.Contains((byte)0))
        {
            throw new Malformed("a string with a NUL in it");
        }

        try
        {
            return StrictUtf8.GetString(bytes);
        }
        catch (DecoderFallbackException)
        {
            throw new Malformed("a string that is not UTF-8");
        }
    }

    private ReadOnlySpan<byte> Take(int count)
    {
        if (rest.Length < count)
        {
            throw new Malformed($"too short: expected {count} bytes, found {rest.Length}");
        }

        ReadOnlySpan<byte> taken = rest[..count];
        rest = rest[count..];
        return taken;
    }

    public sealed class Malformed(string message) : Exception(message);
}
