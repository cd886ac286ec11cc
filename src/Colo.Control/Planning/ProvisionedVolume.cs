using Colo.Contracts;

namespace Colo.Control;

/// <summary>Tells the volume of a claim from one whose spec a user has written.</summary>
public static class ProvisionedVolume
{
    /// <summary>Label on a volume. The CSI driver has created it. The driver deletes only volumes with this label.</summary>
    public const string Label = "colo.dev/provisioned-by";

    internal static bool IsProvisioned(this ObjectMetadata volume) => volume.Labels?.ContainsKey(Label) == true;
}
