using System.Net.Sockets;
using System.Runtime.InteropServices;

namespace Colo.Linux;

/// <summary>A classic BPF program for SO_ATTACH_FILTER, see socket(7), that accepts only the packets of some interfaces.</summary>
public static class InterfaceFilter
{
    private const int SolSocket = 1, AttachFilter = 26;
    private const ushort LoadWord = 0x20, JumpIfEqual = 0x15, Return = 0x06;

    /// <summary>SKF_AD_OFF + SKF_AD_IFINDEX.</summary>
    private const int InterfaceIndex = -0x1000 + 8;

    /// <summary>Replaces the socket's filter.</summary>
    /// <param name="indexes">At most 255.</param>
    /// <exception cref="SocketException">The kernel has refused it.</exception>
    public static unsafe void Attach(Socket socket, IReadOnlyList<int> indexes)
    {
        Instruction[] program =
        [
            new(LoadWord, 0, 0, InterfaceIndex),
            .. indexes.Select((index, at) => new Instruction(JumpIfEqual, checked((byte)(indexes.Count - at)), 0, index)),
            new(Return, 0, 0, 0),
            new(Return, 0, 0, int.MaxValue),
        ];
        fixed (Instruction* first = program)
        {
            // This is sock_fprog. Its length has 16 bits, and all supported machines are little-endian.
            ReadOnlySpan<nint> descriptor = [program.Length, (nint)first];
            socket.SetRawSocketOption(SolSocket, AttachFilter, MemoryMarshal.AsBytes(descriptor));
        }
    }

    /// <summary>This is sock_filter.</summary>
    [StructLayout(LayoutKind.Sequential)]
    private readonly record struct Instruction(ushort Code, byte IfTrue, byte IfFalse, int Value);
}
