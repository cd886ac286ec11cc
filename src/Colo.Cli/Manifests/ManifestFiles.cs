using Colo.Contracts;
using Colo.Kubernetes;
using YamlDotNet.Core;

namespace Colo.Cli.Manifests;

/// <summary>Reads what --file names: files, directories, and "-" for standard input.</summary>
internal static class ManifestFiles
{
    public static ManifestSet Read(string[] paths)
    {
        List<ManifestSet> all = [];
        foreach (string path in paths)
        {
            try
            {
                all.AddRange(path switch
                {
                    "" => throw new CommandException(ExitCode.Usage, "--file: the name is empty"),
                    "-" => [VolumeManifest.Parse(ReadText(Console.OpenStandardInput(), "stdin"), "stdin")],
                    _ when Directory.Exists(path) => ReadDirectory(path),
                    _ => [VolumeManifest.Parse(ReadText(File.OpenRead(path), path), path)],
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

    private static string ReadText(Stream stream, string file)
    {
        try
        {
            return YamlFile.ReadText(stream);
        }
        catch (YamlException e)
        {
            throw new ManifestException(file, e);
        }
    }

    /// <summary>Skips JSON files that are no manifests, such as the state of an installation in the same directory.</summary>
    private static IEnumerable<ManifestSet> ReadDirectory(string path) =>
        from file in Directory.EnumerateFiles(path).Order(StringComparer.Ordinal)
        let extension = Path.GetExtension(file)
        where extension is ".yaml" or ".yml" or ".json" && Path.GetFileName(file) != "state.json"
        let text = ReadText(File.OpenRead(file), file)
        where extension != ".json" || text.Contains(ReplicatedVolume.Group, StringComparison.Ordinal)
        select VolumeManifest.Parse(text, file, mayBeEmpty: true);
}
