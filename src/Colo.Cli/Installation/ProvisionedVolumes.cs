using Colo.Contracts;

namespace Colo.Cli.Installation;

internal static class ProvisionedVolumes
{
    public const string Label = "colo.dev/provisioned-by";

    /// <summary>True if the volume has the label that the CSI driver gives to the volumes of claims.</summary>
    public static bool IsProvisioned(this ReplicatedVolume volume) =>
        volume.Metadata.Labels?.ContainsKey(Label) == true;
}
