using Colo.Cli.Installation.Local;
using Colo.Contracts;
using Colo.Control;
using Colo.Testing;

namespace Colo.Cli.Tests;

public sealed class LocalStateTests
{
    [Theory]
    [InlineData("..", "disk", "uid", "pool")]
    [InlineData("", "disk", "uid", "pool")]
    [InlineData("node-a", "../disk", "uid", "pool")]
    [InlineData("node-a", "disk", "/uid", "pool")]
    [InlineData("node-a", "disk", "uid", "../pool")]
    public void A_name_that_would_leave_its_directory_is_rejected(string node, string name, string uid, string pool)
    {
        using TempDirectory directory = new();
        LocalLayout layout = new(Directory.CreateDirectory(directory.File("colo")).FullName);
        ReplicatedVolume manifest = new()
        {
            Metadata = new ObjectMetadata { Name = name },
            Spec = new ReplicatedVolumeSpec { Size = ByteQuantity.FromGibibytes(1), StoragePool = pool },
        };
        new LocalState([new(node, 1)], [new(uid, manifest, VolumeIntent.None)], RestartAgents: false).Save(layout);

        Should.Throw<CommandException>(() => LocalState.Load(layout)).Message.ShouldContain("is not a valid name");
    }
}
