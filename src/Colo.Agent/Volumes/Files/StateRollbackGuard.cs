using System.Buffers.Binary;
using Colo.Linux;

namespace Colo.Agent.Volumes;

/// <summary>
/// The file replica.seen, which detects a restored old copy of replica.state. It stores the state's sequence number after each write. It is
/// never ahead of the durable state, so a state with a lower number is an old copy.
/// </summary>
internal sealed class StateRollbackGuard(string path)
{
    private readonly AtomicFile file = new(path, "seen");

    public long Read() =>
        file.Read() is { Bytes.Length: sizeof(long) } stored ? BinaryPrimitives.ReadInt64LittleEndian(stored.Bytes.Span) : 0;

    public void Update(long sequence)
    {
        Span<byte> stored = stackalloc byte[sizeof(long)];
        BinaryPrimitives.WriteInt64LittleEndian(stored, sequence);
        Directories.Create(Path.GetDirectoryName(path)!);
        try
        {
            file.Write(stored, syncName: false);
        }
        catch (StateFileException e) when (e.IsNoSpace)
        {
            // Other programs may have filled the tmpfs. The older number detects less, but never rejects a valid state.
        }
    }

    public void Delete() => file.Delete();
}
