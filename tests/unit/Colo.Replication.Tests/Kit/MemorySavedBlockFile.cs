namespace Colo.Replication.Tests.Kit;

public sealed class MemorySavedBlockFile : ISavedBlockFile
{
    private readonly MemoryStream content = new();

    public bool IsFailing { get; set; }

    public Task<int> ReadAsync(long offsetBytes, Memory<byte> destination)
    {
        content.Position = offsetBytes;
        return Task.FromResult(content.Read(destination.Span));
    }

    public async Task WriteAsync(long offsetBytes, ReadOnlyMemory<byte> source)
    {
        content.Position = IsFailing ? throw new IOException("the pool is full") : offsetBytes;
        await content.WriteAsync(source);
    }

    public Task DeleteAsync()
    {
        content.SetLength(0);
        return Task.CompletedTask;
    }
}
