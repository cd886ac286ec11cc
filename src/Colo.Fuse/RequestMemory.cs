using System.Runtime.InteropServices;
using Colo.Linux.Devices;
using Microsoft.Win32.SafeHandles;

namespace Colo.Fuse;

/// <summary>
/// Shared memory for the requests of one file system. The keeper holds its descriptor, so the next process finds the unanswered requests.
/// The first page describes the layout and must stay readable for later versions.
/// </summary>
internal sealed class RequestMemory : IDisposable
{
    /// <summary>The longest read or write. The kernel splits longer ones.</summary>
    public const int MaxTransferBytes = 128 << 10;

    /// <summary>A usual queue depth of a virtual disk. It takes 4 MiB for each volume. Further requests wait in the kernel.</summary>
    public const int MaxRequests = 32;

    private const int PageBytes = 4096;

    /// <summary>"colodev1" in ASCII.</summary>
    private const ulong Format = 0x31766564_6f6c6f63;

    private readonly SharedMemory memory;

    /// <param name="file">Owned.</param>
    /// <exception cref="InvalidDataException">A newer version of this program has written it.</exception>
    public RequestMemory(SafeFileHandle file)
        : this(new SharedMemory(file))
    {
        if (Layout.Format != Format)
        {
            Dispose();
            throw new InvalidDataException("the requests of the former process have a format that this version does not know");
        }
    }

    private RequestMemory(SharedMemory memory) => this.memory = memory;

    public SafeFileHandle File => memory.File;

    public LoopDevice Loop
    {
        get => new(Layout.LoopNumber);
        set => Layout.LoopNumber = value.Number;
    }

    private ref Header Layout => ref MemoryMarshal.AsRef<Header>(memory.GetSpan());

    public static RequestMemory Create()
    {
        const int lengthBytes = PageBytes + (MaxRequests * (PageBytes + MaxTransferBytes));
        RequestMemory created = new(SharedMemory.Create("colo-requests", lengthBytes));
        created.Layout = new Header { Format = Format, SlotsPerChannel = MaxRequests, MaxTransferBytes = MaxTransferBytes };
        return created;
    }

    /// <summary>The data of a write begins on a page boundary, as O_DIRECT requires. The headers end there.</summary>
    public IEnumerable<Memory<byte>> SlotsOf(int channel)
    {
        Header layout = Layout;
        int slotBytes = PageBytes + layout.MaxTransferBytes;
        return Enumerable.Range(channel * layout.SlotsPerChannel, layout.SlotsPerChannel).Select(slot => memory.Memory.Slice(
            PageBytes + (slot * slotBytes) + PageBytes - FuseProtocol.WriteHeaderBytes,
            FuseProtocol.WriteHeaderBytes + layout.MaxTransferBytes));
    }

    public void Dispose() => ((IDisposable)memory).Dispose();

    [StructLayout(LayoutKind.Sequential)]
    private struct Header
    {
        public ulong Format;
        public int SlotsPerChannel;
        public int MaxTransferBytes;
        public int LoopNumber;
    }
}
