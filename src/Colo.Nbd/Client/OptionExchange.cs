using System.Buffers.Binary;
using System.Text;
using Colo.Nbd.Wire;

namespace Colo.Nbd.Client;

internal delegate void OptionReplyHandler(NbdOptionReply reply, ReadOnlySpan<byte> data);

internal sealed class OptionExchange(ClientTransport transport, NbdEndpoint endpoint)
{
    /// <summary>Maximum number of replies to one option. A list of exports needs the most.</summary>
    private const int MaxReplies = 16384;

    private const int MaxRefusalLength = 512;

    public string RefusalText { get; private set; } = "";

    public NbdOptionReply Send(NbdOption option, ReadOnlySpan<byte> data, OptionReplyHandler? onReply)
    {
        Send(option, data);
        byte[] buffer = new byte[512];
        Span<byte> header = stackalloc byte[20];
        for (int replies = 0; replies < MaxReplies; replies++)
        {
            transport.ReceiveExactly(header);
            ulong magic = BinaryPrimitives.ReadUInt64BigEndian(header);
            NbdOption answered = (NbdOption)BinaryPrimitives.ReadUInt32BigEndian(header[8..]);
            NbdOptionReply reply = (NbdOptionReply)BinaryPrimitives.ReadUInt32BigEndian(header[12..]);
            uint length = BinaryPrimitives.ReadUInt32BigEndian(header[16..]);
            if (magic != NbdMagic.OptionReply || answered != option)
            {
                throw new NbdClientException(
                    NbdClientErrorKind.BadMagic, $"{endpoint}: option reply {magic:x16} to {answered}, expected one to {option}");
            }

            if (length > NbdLimits.MaxOptionBytes)
            {
                throw BadLength($"a reply to {option}", length);
            }

            buffer = length > buffer.Length ? new byte[length] : buffer;
            Span<byte> payload = buffer.AsSpan(0, (int)length);
            transport.ReceiveExactly(payload);
            if (reply == NbdOptionReply.Ack || ((uint)reply & 0x80000000) != 0)
            {
                string text = reply == NbdOptionReply.Ack ? "" : endpoint.Redact(Encoding.UTF8.GetString(payload));
                RefusalText = text[..Math.Min(text.Length, MaxRefusalLength)];
                return reply;
            }

            if (onReply is null)
            {
                throw new NbdClientException(NbdClientErrorKind.UnexpectedReply, $"{endpoint}: unexpected reply {reply} to {option}");
            }

            onReply(reply, payload);
        }

        throw BadLength($"the number of replies to {option}", MaxReplies);
    }

    public void Send(NbdOption option, ReadOnlySpan<byte> data)
    {
        byte[] message = new byte[16 + data.Length];
        BinaryPrimitives.WriteUInt64BigEndian(message, NbdMagic.Option);
        BinaryPrimitives.WriteUInt32BigEndian(message.AsSpan(8), (uint)option);
        BinaryPrimitives.WriteUInt32BigEndian(message.AsSpan(12), (uint)data.Length);
        data.CopyTo(message.AsSpan(16));
        transport.SendAll(message);
    }

    public NbdClientException BadLength(string what, ulong length) =>
        new(NbdClientErrorKind.BadLength, $"{endpoint}: {what} has the invalid length {length}");
}

internal sealed class OptionData
{
    private readonly MemoryStream stream = new();

    public ReadOnlySpan<byte> Bytes => stream.GetBuffer().AsSpan(0, (int)stream.Length);

    public void UInt16(ushort value)
    {
        Span<byte> bytes = stackalloc byte[2];
        BinaryPrimitives.WriteUInt16BigEndian(bytes, value);
        stream.Write(bytes);
    }

    public void UInt32(uint value)
    {
        Span<byte> bytes = stackalloc byte[4];
        BinaryPrimitives.WriteUInt32BigEndian(bytes, value);
        stream.Write(bytes);
    }

    public void String(string value)
    {
        byte[] bytes = Encoding.UTF8.GetBytes(value);
        UInt32((uint)bytes.Length);
        stream.Write(bytes);
    }
}
