using Colo.Blocks;
using Colo.Replication;
using Colo.Simulation.Engine;
using Colo.Simulation.World;

namespace Colo.Simulation.Agents;

/// <summary>The checksums on a simulated machine. They share the faults of its disk.</summary>
internal sealed class SimChecksumFile(AgentParts parts, Medium disk) : IChecksumFile
{
    public ChecksumBudget Budget => parts.ChecksumBudget;

    public IJournalStore Journal => new SimChecksumJournal(parts);

    public Task<ILocalDisk> CreateAsync(long lengthBytes)
    {
        disk.Checksums = parts.Process.IsDead
            ? throw new ProcessKilledException()
            : new(lengthBytes, ChecksumFormat.FileBytes(parts.Profile.DiskBytes));
        return Task.FromResult(Open(disk.Checksums, isReadOnly: false));
    }

    public Task<ILocalDisk?> OpenAsync(long lengthBytes, bool isReadOnly)
    {
        if (disk.Checksums is { } file && !isReadOnly && !parts.Process.IsDead)
        {
            file.LengthBytes = Math.Max(file.LengthBytes, lengthBytes);
        }

        return Task.FromResult(disk.Checksums is null ? null : Open(disk.Checksums, isReadOnly));
    }

    private ILocalDisk Open(Medium checksums, bool isReadOnly)
    {
        SimDisk file = new(parts.Process, checksums, parts.Machine.Disk, parts.World.DiskDice(parts.Machine))
        {
            Capabilities = new(IsReadOnly: isReadOnly),
            IsSparse = true,
            FuaFlushesAll = false,
        };
        IBlockDevice watched = parts.World.Damage.WatchChecksums(file, disk, parts);
        return new SimFiles.OpenedDisk(
            parts.Mutant.WrapChecksums(watched, checksums), file, new() { DropsCache = parts.Mutant.DropsCacheOfChecksums });
    }
}
