using System.Globalization;
using System.Text.Json.Nodes;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Options;
using k8s;
using k8s.Models;

namespace Colo.Operator.Standbys;

/// <summary>Detects an outage of the whole site by a gap in the leader's renewals of a Lease. One renewal at a time.</summary>
internal sealed class OutageLease(IKubernetes api, OperatorOptions options, TimeProvider time)
{
    /// <summary>
    /// Annotation on the Lease colo-outage. The site has had an outage, and has not read all its backup targets since. Remove it to start
    /// the VMs and pods without that.
    /// </summary>
    public const string UncheckedAnnotation = "colo.dev/unchecked";

    public static readonly TimeSpan Interval = TimeSpan.FromSeconds(5);

    private const string Name = "colo-outage";

    /// <summary>A change of the leader takes less, so a failover never waits for a target. A reboot of the site takes more.</summary>
    private static readonly TimeSpan LongestGap = TimeSpan.FromSeconds(30);

    private readonly ResourceClient<V1Lease> leases = new(api, ResourceTypes.Leases, time);
    private readonly ObjectKey key = new(options.Namespace, Name);
    private volatile Renewal? last;

    /// <summary>False before the first renewal, and after a gap that no renewal has recorded yet.</summary>
    public bool IsCurrent => last is { } renewal && !IsLongAgo(renewal.Time);

    /// <summary>The monotonic time at which this process has learned of an unchecked outage, or null.</summary>
    public long? UncheckedSince => last?.UncheckedSince;

    /// <summary>The time at which that outage ended, as in the annotation.</summary>
    public string? Outage => last?.Outage;

    public bool IsDue => last is not { } renewal || (time.GetUtcNow() - renewal.Time).Duration() >= Interval;

    public string Overrule => $"kubectl -n {key.Namespace} annotate lease {Name} {UncheckedAnnotation}-";

    /// <param name="isChecked">Every target has been read since <see cref="UncheckedSince"/>.</param>
    public async Task RenewAsync(bool isChecked, CancellationToken token)
    {
        Resource<V1Lease>? found = await leases.FindAsync(key, token);
        DateTimeOffset now = time.GetUtcNow();

        // Without the Lease, the cluster may have been restored or installed again.
        bool hasGap = found?.Value.Spec?.RenewTime is not { } renewed || IsLongAgo(new(renewed.ToUniversalTime()));
        string? outage = hasGap ? $"{now:u}" : isChecked ? null : found!.Metadata.Annotation(UncheckedAnnotation);
        JsonObject lease = new()
        {
            ["metadata"] = new JsonObject
            {
                ["name"] = Name,
                ["annotations"] = new JsonObject { [UncheckedAnnotation] = outage },
            },
            ["spec"] = new JsonObject
            {
                ["renewTime"] = now.UtcDateTime.ToString("yyyy-MM-ddTHH:mm:ss.ffffffZ", CultureInfo.InvariantCulture),
            },
        };
        await (found is null ? leases.CreateAsync(key.Namespace, lease, token) : leases.PatchIfUnchangedAsync(found, lease, null, token));
        last = new(now, outage, outage is null ? null : hasGap ? time.GetTimestamp() : UncheckedSince ?? time.GetTimestamp());
    }

    private bool IsLongAgo(DateTimeOffset then) => (time.GetUtcNow() - then).Duration() > LongestGap;

    private sealed record Renewal(DateTimeOffset Time, string? Outage, long? UncheckedSince);
}
