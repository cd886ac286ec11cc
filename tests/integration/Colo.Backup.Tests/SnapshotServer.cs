using System.Net;
using System.Net.Sockets;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Nbd.Server;
using Grpc.Net.Client;

namespace Colo.Backup.Tests;

/// <summary>Serves snapshots and their lists of changes as an agent does. The benchmark uses it too.</summary>
internal sealed class SnapshotServer : IAsyncDisposable
{
    public const int BlobBytes = 512 << 10;

    private readonly NbdExportTable exports = new();
    private readonly NbdServer server;

    public SnapshotServer(NbdServerTls? tls = null)
    {
        server = new(new() { Listeners = [new NbdListener.Tcp(new(IPAddress.Loopback, 0))], Tls = tls, BusyPoll = TimeSpan.Zero }, exports);
        server.StartAsync().GetAwaiter().GetResult();
    }

    /// <summary>A client of the API of a colo-backup.</summary>
    public static GrpcChannel Connect(string socketPath) => GrpcChannel.ForAddress("http://localhost", new()
    {
        HttpHandler = new SocketsHttpHandler
        {
            UseProxy = false,
            ConnectCallback = async (_, token) =>
            {
                Socket socket = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
                await socket.ConnectAsync(new UnixDomainSocketEndPoint(socketPath), token);
                return new NetworkStream(socket, ownsSocket: true);
            },
        },
    });

    /// <param name="number">Gives the snapshot its ID and its time.</param>
    /// <param name="changes">The number of another snapshot, and the ranges that differ from it.</param>
    public UploadBackupRequest Serve(int number, IBlockDevice disk, (int Since, BlockRange[] Ranges)? changes = null)
    {
        SnapshotLocation location = new()
        {
            Id = SnapshotIdentity.IdOf(number),
            Node = "node-a",
            Address = server.Endpoints[0].ToString(),
            Export = $"ticket/{Guid.NewGuid():N}",
        };
        exports.Add(new(location.Export, disk));
        if (changes is (int since, BlockRange[] ranges))
        {
            const int Grain = 16 << 10;
            HashSet<long> grains = [.. ranges.Select(range => range.ExpandTo(Grain, disk.LengthBytes)).SelectMany(
                range => Enumerable.Range(0, (int)((range.Length + Grain - 1) / Grain)).Select(i => range.Offset + ((long)i * Grain)))];
            exports.Add(new(location.ChangesSince(SnapshotIdentity.IdOf(since)), new ComputedDisk(disk.LengthBytes, (_, _) => { })
            {
                GrainBytes = Grain,
                HasData = grains.Contains,
            }));
        }

        return new()
        {
            Repository = "team/volume-1",
            Snapshot = new() { Id = location.Id, SizeBytes = disk.LengthBytes, TimeUnixMilliseconds = 1_790_000_000_000 + (number * 1000) },
            Sources = { location },
        };
    }

    public ValueTask DisposeAsync() => server.DisposeAsync();
}

/// <summary>A read-only disk whose content comes from a function.</summary>
internal sealed class ComputedDisk(long lengthBytes, Action<long, Memory<byte>> read) : IBlockDevice
{
    private long readBytes;

    public long LengthBytes => lengthBytes;

    public DeviceCapabilities Capabilities { get; } = new(IsReadOnly: true);

    public int GrainBytes { get; init; } = SnapshotServer.BlobBytes;

    /// <summary>Receives the offset of a grain.</summary>
    public Func<long, bool> HasData { get; init; } = _ => true;

    /// <summary>Runs before each read, with its offset. It may delay the read, or fail it.</summary>
    public Func<long, Task<BlockStatus>>? BeforeRead { get; set; }

    public long ReadBytes => Interlocked.Read(ref readBytes);

    /// <summary>Blobs of zeroes are holes.</summary>
    public static ComputedDisk Of(byte[] bytes) => new(bytes.Length, (at, to) => bytes.AsMemory((int)at, to.Length).CopyTo(to))
    {
        HasData = at => !bytes.AsSpan((int)at, (int)Math.Min(SnapshotServer.BlobBytes, bytes.Length - at)).IsAllZero(),
    };

    public async ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination)
    {
        BlockStatus status = BeforeRead is { } before ? await before(offsetBytes) : BlockStatus.Ok;
        if (status == BlockStatus.Ok)
        {
            read(offsetBytes, destination);
            Interlocked.Add(ref readBytes, destination.Length);
        }

        return status;
    }

    public ValueTask<BlockStatus> GetExtentsAsync(BlockRange range, IList<BlockExtent> extents, int maxExtents = int.MaxValue)
    {
        long end = range.Offset / GrainBytes * GrainBytes;
        bool hasData = HasData(end);
        while (end < range.End && HasData(end) == hasData)
        {
            end += GrainBytes;
        }

        extents.Add(new(
            BlockRange.FromTo(range.Offset, Math.Min(end, range.End)), hasData ? ExtentKind.Data : ExtentKind.Hole | ExtentKind.Zero));
        return new(BlockStatus.Ok);
    }

    public ValueTask<BlockStatus> WriteAsync(long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None) =>
        new(BlockStatus.NotPermitted);

    public ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
        new(BlockStatus.NotPermitted);

    public ValueTask<BlockStatus> DiscardAsync(BlockRange range, RequestFlags flags = RequestFlags.None) => new(BlockStatus.NotPermitted);

    public ValueTask<BlockStatus> FlushAsync() => new(BlockStatus.Ok);

    public ValueTask DisposeAsync() => default;
}
