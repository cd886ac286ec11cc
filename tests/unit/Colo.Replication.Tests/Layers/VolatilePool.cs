using Colo.Blocks;

namespace Colo.Replication.Tests.Layers;

/// <summary>A disk and its layers in memory. After a number of changes the process dies, and the machine may lose power.</summary>
internal sealed class VolatilePool : ILayerFiles, ILayerList
{
    private const int SectorBytes = 512;

    private readonly Lock gate = new();
    private byte[] log = [];
    private int process;

    public VolatilePool(byte[] content) => Disk = new(content);

    public Medium Disk { get; }

    public Dictionary<string, Medium> Files { get; } = new(StringComparer.Ordinal);

    public IReadOnlyList<StoredLayer> Layers { get; private set; } = [];

    /// <summary>Every later change fails.</summary>
    public int ChangesLeft { get; set; } = int.MaxValue;

    public bool IsFull { get; set; }

    public int Flushes { get; private set; }

    public Task<LayeredDisk> OpenAsync() => LayeredDisk.OpenAsync(Open(Disk), this, this, TimeProvider.System);

    public ILocalDisk Open(Medium medium) => new OpenFile(this, medium, process);

    /// <param name="powerCut">Decides which unflushed sectors survive. Null if only the process ends.</param>
    public async Task<LayeredDisk> RestartAsync(LayeredDisk former, Random? powerCut = null)
    {
        await KillAsync(former, powerCut);
        return await OpenAsync();
    }

    public async Task KillAsync(ILocalDisk former, Random? powerCut = null)
    {
        lock (gate)
        {
            (process, ChangesLeft) = (process + 1, 0);
        }

        await former.DisposeAsync();
        if (powerCut is not null)
        {
            log = [];
            Files.Values.Append(Disk).ToList().ForEach(medium => medium.LosePower(powerCut));
        }

        ChangesLeft = int.MaxValue;
    }

    public Task StoreAsync(IReadOnlyList<StoredLayer> layers) => Task.FromResult(Require(() => Layers = layers));

    public Task<ILocalDisk> CreateAsync(string id, long lengthBytes) =>
        Task.FromResult<ILocalDisk>(new OpenFile(this, Require(() => Files[id] = new(new byte[lengthBytes])), process));

    public Task<ILocalDisk?> OpenAsync(string id, bool isReadOnly) =>
        Task.FromResult<ILocalDisk?>(Files.TryGetValue(id, out Medium? file) ? new OpenFile(this, file, process) : null);

    public Task DeleteAsync(string id) => Task.FromResult(Require(() => Files.Remove(id)));

    public Task DeleteAllExceptAsync(IReadOnlyCollection<string> ids) => Task.WhenAll(Files.Keys.Except(ids).ToArray().Select(DeleteAsync));

    public IWriteLog OpenLog() => new Log(this);

    private T Require<T>(Func<T> change)
    {
        T result = default!;
        return TryChange(() => result = change()) ? result : throw new IOException("the process is dead");
    }

    private bool TryChange(Action change)
    {
        lock (gate)
        {
            if (ChangesLeft == 0)
            {
                return false;
            }

            ChangesLeft--;
            change();
            return true;
        }
    }

    internal sealed class Medium(byte[] content)
    {
        public byte[] Cache { get; private set; } = [.. content];

        public byte[] Durable { get; private set; } = [.. content];

        public BlockRange Unreadable { get; set; }

        public BlockRange Unwritable { get; set; }

        public void Flush() => Cache.CopyTo(Durable, 0);

        /// <summary>The kernel may write any part of its cache before a flush.</summary>
        public void WriteBack(BlockRange range) => Array.Copy(Cache, range.Offset, Durable, range.Offset, range.Length);

        public void Grow(int lengthBytes) =>
            (Cache, Durable) =
                ([.. Cache, .. new byte[lengthBytes - Cache.Length]], [.. Durable, .. new byte[lengthBytes - Durable.Length]]);

        public void LosePower(Random random)
        {
            for (int at = 0; at < Cache.Length; at += SectorBytes)
            {
                (byte[] from, byte[] to) = random.Next(2) == 0 ? (Cache, Durable) : (Durable, Cache);
                Array.Copy(from, at, to, at, SectorBytes);
            }
        }
    }

    private sealed class Log(VolatilePool pool) : IWriteLog
    {
        public byte[] Read(int maxBytes) => pool.log;

        public bool TryWrite(int offsetBytes, ReadOnlySpan<byte> bytes)
        {
            byte[] next = [.. pool.log[..offsetBytes], .. bytes];
            return pool.TryChange(() => pool.log = next);
        }

        public bool TryClear() => pool.TryChange(() => pool.log = []);

        public void Dispose()
        {
        }
    }

    private sealed class OpenFile(VolatilePool pool, Medium medium, int process) : ILocalDisk
    {
        public long LengthBytes { get; } = medium.Cache.Length;

        public DeviceCapabilities Capabilities { get; } = new();

        public BlockStatus FlushFailure => BlockStatus.Ok;

        public ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination)
        {
            medium.Cache.AsSpan((int)offsetBytes, destination.Length).CopyTo(destination.Span);
            return new(medium.Unreadable.Overlaps(new(offsetBytes, destination.Length)) ? BlockStatus.IoError : BlockStatus.Ok);
        }

        public ValueTask<BlockStatus> WriteAsync(long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None) =>
            pool.IsFull && medium != pool.Disk && offsetBytes >= LayerLayout.TableAt ? new(BlockStatus.NoSpace)
            : medium.Unwritable.Overlaps(new(offsetBytes, source.Length)) ? new(BlockStatus.IoError)
            : Change(() =>
            {
                medium.Unreadable = medium.Unreadable.Overlaps(new(offsetBytes, source.Length)) ? default : medium.Unreadable;
                source.CopyTo(medium.Cache.AsMemory((int)offsetBytes));
                source.Span[..(flags.HasFlag(RequestFlags.ForceUnitAccess) ? source.Length : 0)]
                    .CopyTo(medium.Durable.AsSpan((int)offsetBytes));
            });

        public ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
            WriteAsync(range.Offset, new byte[range.Length], flags);

        public ValueTask<BlockStatus> DiscardAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
            WriteZeroesAsync(range, flags);

        public ValueTask<BlockStatus> FlushAsync() => Change(() =>
        {
            pool.Flushes++;
            medium.Flush();
        });

        public ValueTask<BlockStatus> GetExtentsAsync(BlockRange range, IList<BlockExtent> extents, int maxExtents = int.MaxValue)
        {
            BlockRange page = BlockRange.FromTo(range.Offset, Math.Min(((range.Offset / 4096) + 1) * 4096, range.End));
            bool isHole = medium.Cache.AsSpan((int)page.Offset, (int)page.Length).IsAllZero();
            extents.Add(new(page, isHole ? ExtentKind.Hole | ExtentKind.Zero : ExtentKind.Data));
            return new(BlockStatus.Ok);
        }

        public ValueTask<BlockStatus> DropCacheAsync(BlockRange range) => new(BlockStatus.Ok);

        public ValueTask DisposeAsync() => ValueTask.CompletedTask;

        private ValueTask<BlockStatus> Change(Action change) =>
            new(process == pool.process && pool.TryChange(change) ? BlockStatus.Ok : BlockStatus.Shutdown);
    }
}
