using Colo.Testing.Local;

namespace Colo.Compatibility.Tests;

/// <summary>LastRelease.txt lists what the last release offers. At a release, replace it by artifacts/surface.txt.</summary>
public sealed class SurfaceTests
{
    [Fact]
    public async Task Everything_that_the_last_release_offers_still_exists()
    {
        SortedSet<string> offered = new([.. ProgramSurface.Read(), .. FileSurface.Read()], StringComparer.Ordinal);
        string artifacts = Directory.CreateDirectory(Path.Combine(Built.Repository, "artifacts")).FullName;
        await File.WriteAllLinesAsync(Path.Combine(artifacts, "surface.txt"), offered);

        string list = Path.Combine(Built.Repository, "tests", "integration", "Colo.Compatibility.Tests", "LastRelease.txt");
        string[] released = [.. (await File.ReadAllLinesAsync(list)).Where(line => !line.StartsWith('#'))];

        released.ShouldNotBeEmpty();
        released.Except(offered).ShouldBeEmpty("keep these, or put an upgrade step into CHANGELOG.md and remove them from the list");
    }
}
