using System.Net.Sockets;
using System.Runtime.InteropServices;
using System.Text;
using Colo.Linux.Native;
using Microsoft.Win32.SafeHandles;

namespace Colo.Linux.Devices;

public sealed record NamedDescriptors(string Name, IReadOnlyList<SafeFileHandle> Descriptors) : IDisposable
{
    public static NamedDescriptors End { get; } = new("", []);

    public bool IsEnd => Name.Length == 0;

    public void Dispose()
    {
        foreach (SafeFileHandle descriptor in Descriptors)
        {
            descriptor.Dispose();
        }
    }
}

/// <summary>
/// A blocking Seqpacket socket that passes descriptors (SCM_RIGHTS). A sent message arrives even if the sender dies at once. Takes
/// ownership of the socket.
/// </summary>
public sealed unsafe class DescriptorSocket(Socket socket) : IDisposable
{
    /// <summary>Limit per message. The kernel accepts 253.</summary>
    public const int MaxDescriptors = 16;

    /// <summary>The longest name in UTF-8, as for a file.</summary>
    public const int MaxNameBytes = 255;

    private const int ControlBytes = 16 + (MaxDescriptors * sizeof(int));

    /// <summary>The receiver of a descriptor shares this mode, and may have changed it without .NET's knowledge.</summary>
    public static void SetNonBlocking(SafeHandle passed)
    {
        int isNonBlocking = 1;
        _ = Libc.Ioctl((int)passed.DangerousGetHandle(), Constants.FIONBIO, &isNonBlocking);
    }

    public static Socket CreateSocket() => new(AddressFamily.Unix, SocketType.Seqpacket, ProtocolType.Unspecified);

    public static DescriptorSocket Connect(string path)
    {
        Socket socket = CreateSocket();
        try
        {
            socket.Connect(new UnixDomainSocketEndPoint(path));
            return new(socket);
        }
        catch
        {
            socket.Dispose();
            throw;
        }
    }

    /// <summary>The receiver gets duplicates: the sender keeps its own.</summary>
    public void Send(NamedDescriptors message)
    {
        ArgumentOutOfRangeException.ThrowIfGreaterThan(Encoding.UTF8.GetByteCount(message.Name), MaxNameBytes);

        // Terminate the name with NUL, because an empty message would look like the end of the stream.
        byte* name = stackalloc byte[MaxNameBytes + 1];
        int length = Encoding.UTF8.GetBytes(message.Name, new Span<byte>(name, MaxNameBytes));
        name[length] = 0;
        Send(socket, new(name, length + 1), message.Descriptors, message.Name);
    }

    /// <summary>Sends a short message of any protocol, with duplicates of the descriptors. The name appears only in errors.</summary>
    public static void Send(Socket socket, ReadOnlySpan<byte> message, IReadOnlyList<SafeHandle> descriptors, string name)
    {
        ArgumentOutOfRangeException.ThrowIfGreaterThan(descriptors.Count, MaxDescriptors);
        byte* bytes = stackalloc byte[MaxNameBytes + 1];
        message.CopyTo(new(bytes, MaxNameBytes + 1));
        byte* control = stackalloc byte[ControlBytes];
        IoVector vector = new() { Base = bytes, Length = (nuint)message.Length };
        MessageHeader header = new() { Vectors = &vector, VectorCount = 1 };
        int count = descriptors.Count;
        if (count > 0)
        {
            *(ControlHeader*)control = new()
            {
                Length = (nuint)(sizeof(ControlHeader) + (count * sizeof(int))), Level = Constants.SOL_SOCKET, Type = Constants.SCM_RIGHTS,
            };
            for (int i = 0; i < count; i++)
            {
                ((int*)(control + sizeof(ControlHeader)))[i] = (int)descriptors[i].DangerousGetHandle();
            }

            header.Control = control;
            header.ControlLength = ((ControlHeader*)control)->Length;
        }

        if (Libc.SendMessage(socket.SafeHandle, &header, Constants.MSG_NOSIGNAL) < 0)
        {
            throw Errno.LastError($"the descriptors of '{name}' cannot be sent");
        }

        GC.KeepAlive(descriptors);
    }

    /// <summary>Waits for a message. Null: the other side has closed the socket, or has died.</summary>
    /// <exception cref="IOException">The message is too long, or this process can have no more descriptors.</exception>
    public NamedDescriptors? Receive()
    {
        byte* name = stackalloc byte[MaxNameBytes + 1];
        byte* control = stackalloc byte[ControlBytes];
        IoVector vector = new() { Base = name, Length = MaxNameBytes + 1 };
        MessageHeader header = new() { Vectors = &vector, VectorCount = 1, Control = control, ControlLength = ControlBytes };
        nint length;
        do
        {
            length = Libc.ReceiveMessage(socket.SafeHandle, &header, Constants.MSG_CMSG_CLOEXEC);
        }
        while (length < 0 && Marshal.GetLastPInvokeError() == Errno.EINTR);

        if (length <= 0)
        {
            return null;
        }

        int count = header.ControlLength < (nuint)sizeof(ControlHeader)
            ? 0 : ((int)((ControlHeader*)control)->Length - sizeof(ControlHeader)) / sizeof(int);
        SafeFileHandle[] descriptors = new SafeFileHandle[count];
        for (int i = 0; i < count; i++)
        {
            descriptors[i] = new(((int*)(control + sizeof(ControlHeader)))[i], ownsHandle: true);
        }

        NamedDescriptors message = new(Encoding.UTF8.GetString(name, (int)length - 1), descriptors);
        if ((header.Flags & (Constants.MSG_TRUNC | Constants.MSG_CTRUNC)) != 0)
        {
            message.Dispose();
            throw new IOException($"'{message.Name}' was truncated");
        }

        return message;
    }

    public void Dispose() => socket.Dispose();
}
