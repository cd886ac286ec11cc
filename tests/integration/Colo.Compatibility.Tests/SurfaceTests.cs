using Colo.Testing.Local;

namespace Colo.Compatibility.Tests;

/// <summary>Releases/ lists what each released commit offers. To add a release, copy artifacts/surface.txt there after this test.</summary>
public sealed class SurfaceTests
{
    private static readonly string Folder = Path.Combine(Built.Repository, "tests", "integration", "Colo.Compatibility.Tests", "Releases");

    public static TheoryData<string> Releases => [.. Directory.GetFiles(Folder, "*.txt").Select(file => Path.GetFileName(file))];

    [Theory, MemberData(nameof(Releases))]
    public async Task Everything_that_a_release_offers_still_exists(string release)
    {
        SortedSet<string> offered = new([.. ProgramSurface.Read(), .. FileSurface.Read()], StringComparer.Ordinal);
        string artifacts = Directory.CreateDirectory(Path.Combine(Built.Repository, "artifacts")).FullName;
        await File.WriteAllLinesAsync(Path.Combine(artifacts, "surface.txt"), offered);

        string[] released = [.. (await File.ReadAllLinesAsync(Path.Combine(Folder, release))).Where(line => !line.StartsWith('#'))];

        released.ShouldNotBeEmpty();
        released.Except(offered).ShouldBeEmpty("keep these, or put an upgrade step into CHANGELOG.md and remove them from the list");
    }
}
