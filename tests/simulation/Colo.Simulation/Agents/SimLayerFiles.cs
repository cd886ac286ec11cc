using System.Buffers.Binary;
using Colo.Blocks;
using Colo.Replication;
using Colo.Simulation.Engine;
using Colo.Simulation.Mutants;
using Colo.Simulation.World;

namespace Colo.Simulation.Agents;

/// <summary>The layers on a simulated machine. They share the faults of its disk.</summary>
internal sealed class SimLayerFiles(AgentParts parts, Medium disk) : ILayerFiles
{
    public Task<ILocalDisk> CreateAsync(string id, long lengthBytes) =>
        Task.FromResult(Open(Change(() => disk.Layers[id] = new(lengthBytes, lengthBytes))));

    public Task<ILocalDisk?> OpenAsync(string id, bool isReadOnly) =>
        Task.FromResult(disk.Layers.TryGetValue(id, out Medium? layer) ? Open(layer) : null);

    public Task DeleteAsync(string id) => Task.FromResult(Change(() => disk.Layers.Remove(id)));

    public Task DeleteAllExceptAsync(IReadOnlyCollection<string> ids) =>
        Task.WhenAll(disk.Layers.Keys.Except(ids).ToArray().Select(DeleteAsync));

    public ISavedBlockFile SavedBlocks => new SavedFile(this, parts.Mutant.SavesBlocks && disk is not null ? disk : new(0, 0));

    public IWriteLog OpenLog() => new Log(parts, disk);

    private T Change<T>(Func<T> change) => parts.Process.IsDead ? throw new ProcessKilledException() : change();

    private ILocalDisk Open(Medium layer)
    {
        SimDisk file = new(parts.Process, layer, parts.Machine.Disk, parts.World.DiskDice(parts.Machine))
        {
            FlushFailed = parts.World.Registers.FlushFailed,
            IsSparse = parts.Profile.HasSparseDisks,
        };
        return new SimFiles.OpenedDisk(parts.Mutant.WrapLayer(file, parts), file, Mutant.None);
    }

    private sealed class SavedFile(SimLayerFiles owner, Medium disk) : ISavedBlockFile
    {
        public Task<int> ReadAsync(long offsetBytes, Memory<byte> destination)
        {
            disk.SavedBlocks.Position = offsetBytes;
            return Task.FromResult(disk.SavedBlocks.Read(destination.Span));
        }

        public Task WriteAsync(long offsetBytes, ReadOnlyMemory<byte> source) => owner.Change(() =>
        {
            disk.SavedBlocks.Position = offsetBytes;
            disk.SavedBlocks.Write(source.Span);
            return Task.CompletedTask;
        });

        public Task DeleteAsync() => owner.Change(() =>
        {
            disk.SavedBlocks.SetLength(0);
            return Task.CompletedTask;
        });
    }

    private sealed class Log(AgentParts parts, Medium disk) : IWriteLog
    {
        private const int HeaderBytes = 16;

        public byte[] Read(int maxBytes) => parts.Mutant.ReplaysDeferredWrites ? [.. disk.Log.SelectMany(write => write.Record)] : Forget();

        public bool TryWrite(int offsetBytes, ReadOnlySpan<byte> bytes)
        {
            if (parts.Process.IsDead)
            {
                return false;
            }

            parts.Coverage.Count("case:a write is deferred");
            parts.World.Narrator?.Say(parts.Node, "write log: holds the write until the layer is flushed");
            disk.Defer(new(BinaryPrimitives.ReadInt64LittleEndian(bytes), bytes.ToArray(), HeaderBytes));
            return true;
        }

        public bool TryClear() => !parts.Process.IsDead && Forget().Length == 0;

        public void Dispose()
        {
        }

        private byte[] Forget()
        {
            disk.ClearLog();
            return [];
        }
    }
}
