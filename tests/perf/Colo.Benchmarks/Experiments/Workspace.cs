using Colo.Benchmarks.Stacks;

namespace Colo.Benchmarks.Experiments;

/// <summary>Temporary directories for an experiment's disks and buffers. The names are short, because they contain unix sockets.</summary>
internal sealed class Workspace : IDisposable
{
    private readonly string path;
    private readonly string buffers;

    public Workspace(Medium medium)
    {
        string name = "cb-" + Guid.NewGuid().ToString("N")[..8];
        path = Directory.CreateDirectory(Path.Combine(medium.Root, name)).FullName;
        buffers = Directory.CreateDirectory(Path.Combine(Medium.Tmpfs.Root, name + "-buffers")).FullName;
    }

    public StackPlace PlaceFor(string stackName, long lengthBytes) =>
        new(Make(path, stackName), Make(buffers, stackName), lengthBytes);

    public string[] Find(string fileName) => Directory.GetFiles(path, fileName, SearchOption.AllDirectories);

    public void Dispose()
    {
        Directory.Delete(path, recursive: true);
        Directory.Delete(buffers, recursive: true);
    }

    private static string Make(string parent, string name) => Directory.CreateDirectory(Path.Combine(parent, name)).FullName;
}
