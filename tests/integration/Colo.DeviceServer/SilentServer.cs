using System.Buffers.Binary;
using Colo.Linux.Devices;

namespace Colo.DeviceServer;

/// <summary>Agrees on the protocol with the kernel (FUSE_INIT), and answers no other request.</summary>
internal static class SilentServer
{
    private const int MaxReadBytes = 4096;

    /// <summary>Never returns.</summary>
    public static void OpenOwnFile()
    {
        FuseChannel channel = FuseChannel.Open();
        using FuseMount mount = FuseMount.Create(channel, "colo-test", MaxReadBytes);
        new Thread(() => Receive(channel)) { IsBackground = true }.Start();
        FuseClientThread.Run(channel, () => mount.OpenFile("file").Dispose());
    }

    private static void Receive(FuseChannel channel)
    {
        // fuse_in_header: length, opcode, number of the request. fuse_init_out: version 7.31, and the length of a write.
        byte[] request = new byte[64 << 10], answer = new byte[64];
        channel.Receive(request);
        BinaryPrimitives.WriteInt32LittleEndian(answer, 7);
        BinaryPrimitives.WriteInt32LittleEndian(answer.AsSpan(4), 31);
        BinaryPrimitives.WriteInt32LittleEndian(answer.AsSpan(20), MaxReadBytes);
        channel.Answer(BinaryPrimitives.ReadUInt64LittleEndian(request.AsSpan(8)), 0, answer);
        channel.Receive(request);
        Console.WriteLine("is asked for the file");
        new ManualResetEvent(initialState: false).WaitOne();
    }
}
