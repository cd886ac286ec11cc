using Colo.Agent.Pools;
using Colo.Blocks;
using Colo.Linux;
using Colo.Replication;

namespace Colo.Agent.Volumes;

/// <param name="replicaDirectory">The file is beside the disk, so it is set aside and deleted with it.</param>
internal sealed class ChecksumFile(string replicaDirectory, string memoryDirectory, ChecksumBudget budget) : IChecksumFile
{
    private readonly string path = PoolLayout.ChecksumsIn(replicaDirectory);

    public ChecksumBudget Budget => budget;

    public IJournalStore Journal { get; } = new JournalFile(memoryDirectory, "sums.journal");

    public Task<ILocalDisk> CreateAsync(long lengthBytes) => FileThread.RunAsync<ILocalDisk>(() =>
    {
        Directories.DeleteFile(path);
        return RawFile.Create(path, lengthBytes);
    });

    public async Task<ILocalDisk?> OpenAsync(long lengthBytes, bool isReadOnly)
    {
        RawFile? file = await FileThread.RunAsync(() => Paths.Exists(path) ? RawFile.Open(path, new() { ReadOnly = isReadOnly }) : null);
        if (file is not null && file.LengthBytes < lengthBytes && !isReadOnly
            && await FileThread.RunAsync(() => file.SetLength(lengthBytes)) is not BlockStatus.Ok and var failure)
        {
            await file.DisposeAsync();
            throw new IOException($"{path} cannot grow to {lengthBytes} bytes: {failure}");
        }

        return file;
    }
}
