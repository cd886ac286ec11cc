using Colo.Contracts;
using Colo.Contracts.Yaml;

namespace Colo.Cli.Installation.Local;

/// <summary>Reads what --file names: files, directories, and "-" for standard input.</summary>
internal static class ManifestFiles
{
    public static Manifests Read(string[] paths)
    {
        List<Manifests> all = [];
        foreach (string path in paths)
        {
            try
            {
                all.AddRange(path switch
                {
                    "" => throw new CommandException(ExitCode.Usage, "--file: the name is empty"),
                    "-" => [VolumeManifest.ParseWithVms(SourceText.Read(Console.OpenStandardInput(), "stdin"), "stdin")],
                    _ when Directory.Exists(path) => ReadDirectory(path),
                    _ => [VolumeManifest.ParseWithVms(SourceText.Read(path), path)],
                });
            }
            catch (ManifestException e)
            {
                throw new CommandException(ExitCode.Usage, e.Message);
            }
            catch (Exception e) when (e is IOException or UnauthorizedAccessException)
            {
                throw new CommandException(ExitCode.Usage, $"{path}: {e.Message}");
            }
        }

        return new([.. all.SelectMany(m => m.Volumes)], [.. all.SelectMany(m => m.Vms)])
        {
            Secrets = [.. all.SelectMany(m => m.Secrets)],
            Warnings = [.. all.SelectMany(m => m.Warnings)],
        };
    }

    /// <summary>Skips JSON files that are no manifests, such as the state of an installation in the same directory.</summary>
    private static IEnumerable<Manifests> ReadDirectory(string path) =>
        from file in Directory.EnumerateFiles(path).Order(StringComparer.Ordinal)
        let extension = Path.GetExtension(file)
        where extension is ".yaml" or ".yml" or ".json" && Path.GetFileName(file) != "state.json"
        let text = SourceText.Read(file)
        where extension != ".json" || text.Contains(ReplicatedVolume.Group, StringComparison.Ordinal)
        select VolumeManifest.ParseWithVms(text, file, mayBeEmpty: true);
}
