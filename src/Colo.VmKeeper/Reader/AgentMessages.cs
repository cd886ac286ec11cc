using System.Net;
using System.Runtime.InteropServices;
using System.Text;

namespace Colo.VmKeeper;

internal enum AgentCommand : long
{
    ReadAddresses,
    Freeze,
    Thaw,
    IsFrozen,
    ReadTime,
    SetTime,
    ShutDown,

    /// <summary>The first command of each connection.</summary>
    Synchronize,
}

/// <summary>From the keeper to its reader.</summary>
/// <param name="Nanoseconds">The time to set. With zero, the guest's agent reads the hardware clock.</param>
[StructLayout(LayoutKind.Sequential)]
internal readonly record struct AgentRequest(AgentCommand Command, long Nanoseconds = 0)
{
    public const int Bytes = 2 * sizeof(long);

    public static AgentRequest From(byte[] frame) => MemoryMarshal.Read<AgentRequest>(frame);

    public byte[] ToFrame() => MemoryMarshal.AsBytes([this]).ToArray();
}

/// <summary>From the reader to the keeper. The frame has a fixed size and fixed places, and each content is valid.</summary>
internal sealed class AgentAnswer
{
    private const int AddressBytes = 16;
    private const int NumberOffset = 1;
    private const int DataOffset = NumberOffset + sizeof(long);

    public enum Outcome : byte
    {
        Malformed,
        Rejected,
        Done,
    }

    public byte[] Frame { get; } = new byte[DataOffset + (VmRules.MaxAddresses * AddressBytes)];

    public Outcome Result
    {
        get => (Outcome)Frame[0];
        init => Frame[0] = (byte)value;
    }

    public long Number
    {
        get => BitConverter.ToInt64(Frame, NumberOffset);
        init => BitConverter.GetBytes(value).CopyTo(Frame, NumberOffset);
    }

    /// <summary>An unused place has only zeros.</summary>
    public IEnumerable<IPAddress> Addresses
    {
        get => Frame[DataOffset..].Chunk(AddressBytes).Where(place => place.Any(part => part != 0)).Select(place => new IPAddress(place))
            .Select(address => address.IsIPv4MappedToIPv6 ? address.MapToIPv4() : address);
        init => Fill(value.SelectMany(address => address.MapToIPv6().GetAddressBytes()));
    }

    /// <summary>The reason for a rejection, in place of the addresses. Only printable ASCII passes.</summary>
    public string Reason
    {
        get => string.Concat(Frame[DataOffset..].TakeWhile(code => code != 0).Select(code => code is >= 32 and < 127 ? (char)code : '?'));
        init => Fill(Encoding.ASCII.GetBytes(value));
    }

    private void Fill(IEnumerable<byte> data) => data.Take(Frame.Length - DataOffset).ToArray().CopyTo(Frame, DataOffset);
}
