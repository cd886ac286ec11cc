using Colo.Agent.Volumes;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Linux;
using Colo.Replication;
using Microsoft.Extensions.Logging.Abstractions;

namespace Colo.PowerCut.Tests;

/// <summary>Reads a closed copy through its checksums, also that of a secondary, and changes no file.</summary>
internal sealed class StoredChecksums(string diskPath) : IChecksumFile, IChecksumState
{
    public ChecksumBudget Budget { get; } = new();

    public bool HasChecksums =>
        new StoredReplicaFile(Path.Combine(Path.GetDirectoryName(diskPath)!, ReplicaFiles.StateFileName)).Read() is { HasChecksums: true };

    private string SumsPath => Path.ChangeExtension(diskPath, "sums");

    /// <summary>No recorded disk damages a block, so each finding is a false alarm.</summary>
    public async Task<string?> FalseAlarmAsync()
    {
        if (!File.Exists(diskPath) || !File.Exists(SumsPath) || new FileInfo(diskPath).Length == 0)
        {
            return null;
        }

        await using CheckedDisk disk = await CheckedDisk.OpenAsync(
            RawFile.Open(diskPath, new() { ReadOnly = true }), new(this, this, TimeProvider.System, NullLogger.Instance, RecordedRun.Uid));
        BlockStatus status = await disk.ReadAsync(0, new byte[disk.LengthBytes]);
        ChecksumReport report = disk.Report();
        return status == BlockStatus.Ok && report is { DamagedBytes: 0, RepairedBlocks: 0 } ? null : $"a false alarm: {status}, {report}";
    }

    public Task<ILocalDisk?> OpenAsync(long lengthBytes, bool isReadOnly) =>
        Task.FromResult<ILocalDisk?>(RawFile.Open(SumsPath, new() { ReadOnly = true }));

    public Task<ILocalDisk> CreateAsync(long lengthBytes) => throw new NotSupportedException();

    public Task StoreAsync(bool hasChecksums) => throw new NotSupportedException();
}
