using Colo.Cli.Manifests;
using Colo.Contracts;
using Colo.Kubernetes;

namespace Colo.Fuzz.Targets;

/// <summary>The manifests of `coloctl local up`. What the reader accepts must also load from the state file.</summary>
internal sealed class ManifestTarget : IFuzzTarget
{
    public const string TargetName = "manifest";

    private long accepted;
    private long invalid;
    private long malformed;

    public string Name => TargetName;

    public string Summary => $"{accepted} accepted, {invalid} with invalid fields, {malformed} malformed";

    public void Run(byte[] input)
    {
        try
        {
            using MemoryStream stream = new(input);
            ManifestSet read = VolumeManifest.Parse(YamlFile.ReadText(stream));
            _ = VolumeDocument.FromJson<ManifestSet>(VolumeDocument.ToJson(read));
            accepted++;
        }
        catch (ManifestException e) when (e.Message.AsSpan().Count('\n') > ManifestError.MaxPerFile)
        {
            throw new FuzzFailureException("the message has too many lines", e);
        }
        catch (ManifestException e) when (e.Errors[0].Path.Length > 0)
        {
            invalid++;
        }
        catch (ManifestException)
        {
            malformed++;
        }
    }

    public void Dispose()
    {
    }
}
