using System.Globalization;
using System.Text.Json;
using Colo.Kubernetes;

namespace Colo.Operator.Vms.Room;

/// <summary>The part of any pod by which a kubelet counts it.</summary>
internal sealed record SizedPod(SizedPodSpec Spec, SizedPodStatus? Status = null)
{
    /// <summary>More than any node has, and small enough for sums.</summary>
    private const double MaxAmount = 1L << 50;

    private static readonly string[] DecimalSuffixes = ["n", "u", "m", "", "k", "M", "G", "T", "P", "E"];
    private static readonly string[] BinarySuffixes = ["", "Ki", "Mi", "Gi", "Ti", "Pi", "Ei"];

    public static ResourceType<SizedPod> Type { get; } = new("", "v1", "pods", JsonSerializerOptions.Web)
    {
        Kind = "Pod",
        Omitted =
        [
            .. ResourceTypes.UserMetadata, "spec.affinity", "spec.volumes", "spec.tolerations", "spec.ephemeralContainers",
            "status.conditions", "status.containerStatuses", "status.initContainerStatuses",
        ],
    };

    /// <summary>A tenant can bind a pod of any size to a node. It takes nothing before the kubelet has admitted it.</summary>
    public bool TakesRoom => Status is { StartTime: not null, Phase: not ("Succeeded" or "Failed") };

    /// <summary>Parses a quantity. The client library's parser takes arbitrarily long for a large exponent.</summary>
    public static double Amount(string? quantity)
    {
        string text = quantity ?? "0", number = text.TrimEnd("numkKMGTPEi".ToCharArray()), suffix = text[number.Length..];
        double unit = Array.IndexOf(DecimalSuffixes, suffix) is >= 0 and var index
            ? Math.Pow(1000, index - Array.IndexOf(DecimalSuffixes, ""))
            : Math.Pow(1024, Array.IndexOf(BinarySuffixes, suffix));
        return double.TryParse(number, NumberStyles.Float, CultureInfo.InvariantCulture, out double value)
            ? Math.Clamp(value * unit, 0, MaxAmount)
            : 0;
    }

    /// <summary>An init container runs only beside the sidecars before it. A request of the whole pod replaces its containers'.</summary>
    public double Request(string resource)
    {
        (double sidecars, double peak) = (0, 0);
        foreach (SizedContainer container in Spec.InitContainers ?? [])
        {
            peak = Math.Max(peak, sidecars + Of(container));
            sidecars += container.RestartPolicy == "Always" ? Of(container) : 0;
        }

        double amount = Spec.Resources?.Requests?.GetValueOrDefault(resource) is { } ofPod
            ? Amount(ofPod)
            : Math.Max(peak, sidecars + (Spec.Containers ?? []).Sum(Of));
        return Math.Min(MaxAmount, amount + Amount(Spec.Overhead?.GetValueOrDefault(resource)));

        double Of(SizedContainer container) => Amount(container.Resources?.Requests?.GetValueOrDefault(resource));
    }
}

internal sealed record SizedPodSpec(
    IReadOnlyList<SizedContainer>? Containers = null, IReadOnlyList<SizedContainer>? InitContainers = null, PodResources? Resources = null,
    IReadOnlyDictionary<string, string>? Overhead = null);

internal sealed record SizedContainer(PodResources? Resources = null, string? RestartPolicy = null);

internal sealed record PodResources(IReadOnlyDictionary<string, string>? Requests = null);

internal sealed record SizedPodStatus(string? Phase = null, string? StartTime = null);
