using System.Diagnostics;
using System.Globalization;
using Colo.Cli.Output;
using k8s.Models;

namespace Colo.Cli.Installation.Cluster;

/// <summary>Detects a running operator by reading its Lease twice, which does not depend on the operator's clock.</summary>
internal sealed class OperatorLease(ClusterConnection cluster, IReadOnlyList<V1Lease>? first) : IController
{
    /// <summary>The Lease is in the operator's namespace, which coloctl does not know.</summary>
    public const string Name = "colo-operator";

    /// <summary>The operator renews its Lease six times per duration, so it renews twice within a third.</summary>
    private const int WatchesPerDuration = 3;

    /// <summary>Maximum delay of a status by the second read of the Lease.</summary>
    private static readonly TimeSpan MaxWatch = TimeSpan.FromSeconds(5);

    /// <summary>A Lease that expired less than this ago may be a matter of clock skew. A second read then decides.</summary>
    private static readonly TimeSpan ClockTolerance = TimeSpan.FromMinutes(1);

    /// <summary>An operator with 2,000 volumes rewrites an unchanged status at least every 800 s. The rest is for clock skew.</summary>
    private static readonly TimeSpan MaxStatusAge = TimeSpan.FromMinutes(15);

    private readonly long firstAt = Stopwatch.GetTimestamp();

    public static async Task<OperatorLease> LookAsync(ClusterConnection cluster, CancellationToken token) =>
        new(cluster, await ReadAsync(cluster, space: null, token));

    public async Task<(bool? Runs, string Sentence)> EvaluateAsync(CancellationToken token)
    {
        IReadOnlyList<V1Lease>? now = await ReadAsync(cluster, space: null, token);
        return Evaluate(first, now, Stopwatch.GetElapsedTime(firstAt));
    }

    /// <summary>A warning that no operator updates the status. Null if an operator runs, or if that is unknown.</summary>
    public static async Task<string?> WarningAsync(ClusterConnection cluster, IEnumerable<ListedVolume> volumes, CancellationToken token)
    {
        (IReadOnlyList<V1Lease>? before, IReadOnlyList<V1Lease>? leases) = await ReadUntilSureAsync(cluster, space: null, token);
        string? warning = Warning(leases, DateTimeOffset.UtcNow, volumes.Max(v => v.Status.LastUpdateTime), before);
        return warning is null || leases is null ? warning : $"{warning}\n{await AgentLeases.DescribeAsync(cluster, token)}";
    }

    /// <summary>For a status without a time of its own, whose only evidence is the Lease of its namespace.</summary>
    /// <returns>Runs is null if that is unknown. Doubt is null if an operator runs.</returns>
    public static async Task<(bool? Runs, string? Doubt)> CheckAsync(ClusterConnection cluster, string space, CancellationToken token)
    {
        (IReadOnlyList<V1Lease>? before, IReadOnlyList<V1Lease>? leases) = await ReadUntilSureAsync(cluster, space, token);
        return leases switch
        {
            null => (null, "This status may be outdated. The operator's Lease cannot be read."),
            [] or [{ Spec.RenewTime: null }] => (null, "This status may be outdated. No operator runs, or leader election is off."),
            _ => Warning(leases, DateTimeOffset.UtcNow, updated: null, before) is { } warning ? (false, warning) : (true, null),
        };
    }

    /// <summary>Null if one read is enough, or if the Lease is renewed too rarely to wait for it.</summary>
    internal static TimeSpan? SecondReadAfter(IReadOnlyList<V1Lease>? leases, DateTimeOffset now)
    {
        if (leases?.MaxBy(l => l.Spec?.RenewTime) is not { Spec.RenewTime: { } renewed } latest || !Held(latest))
        {
            return null;
        }

        TimeSpan expiredFor = now.UtcDateTime - renewed.ToUniversalTime() - DurationOf(latest);
        TimeSpan delay = DurationOf(latest) / WatchesPerDuration;
        return expiredFor >= TimeSpan.Zero && expiredFor < ClockTolerance && delay <= MaxWatch ? delay : null;
    }

    /// <param name="leases">Null if the read failed. Empty if no operator has run yet, or it runs without leader election.</param>
    /// <param name="now">By the clock of this machine.</param>
    /// <param name="updated">The time of the newest status. It is the only evidence for a user who may not list Leases.</param>
    /// <param name="before">The first read, if <see cref="SecondReadAfter"/> required two.</param>
    internal static string? Warning(
        IReadOnlyList<V1Lease>? leases, DateTimeOffset now, DateTimeOffset? updated = null, IReadOnlyList<V1Lease>? before = null)
    {
        if (leases is null or [])
        {
            return now - updated is { } statusAge && statusAge > MaxStatusAge
                ? $"This status is {Age.Span(statusAge)} old. Check that the operator runs."
                : null;
        }

        V1Lease latest = leases.MaxBy(l => l.Spec?.RenewTime)!;
        if (latest.Spec?.RenewTime is not { } renewed)
        {
            return null;
        }

        TimeSpan age = now.UtcDateTime - renewed.ToUniversalTime();
        bool runs = before is null ? Held(latest) && age < DurationOf(latest) + ClockTolerance : Renewed(before, leases) is not null;
        return runs ? null : $"No operator runs. This status is {Age.Span(age)} old.";
    }

    /// <param name="before">The first read of the Leases. Null if it failed.</param>
    /// <param name="now">The second read of the Leases. Null if it failed.</param>
    internal static (bool? Runs, string Sentence) Evaluate(IReadOnlyList<V1Lease>? before, IReadOnlyList<V1Lease>? now, TimeSpan between)
    {
        if (before is null || now is null)
        {
            return (null, "whether an operator runs is unknown: no access to Leases");
        }

        if (now.Count == 0)
        {
            return (false, $"no operator runs in this cluster (there is no Lease {Name}), or leader election is off");
        }

        if (Renewed(before, now) is { } renewed)
        {
            return (true, $"the operator runs ({renewed.Spec.HolderIdentity} renews the Lease {Full(renewed)})");
        }

        V1Lease? held = now.FirstOrDefault(Held);
        if (held is null)
        {
            return (false, $"no operator runs: the Lease {Full(now[0])} has no holder");
        }

        string since = between.TotalSeconds.ToString("0", CultureInfo.InvariantCulture);
        return between > DurationOf(held)
            ? (false, $"no operator runs: {held.Spec.HolderIdentity} has not renewed the Lease {Full(held)} for {since} s")
            : (null, $"whether the operator runs is unknown: its Lease {Full(held)} was watched for {since} s only");
    }

    /// <returns>Before is null if one read was enough.</returns>
    private static async Task<(IReadOnlyList<V1Lease>? Before, IReadOnlyList<V1Lease>? Now)> ReadUntilSureAsync(
        ClusterConnection cluster, string? space, CancellationToken token)
    {
        IReadOnlyList<V1Lease>? leases = await ReadAsync(cluster, space, token);
        if (SecondReadAfter(leases, DateTimeOffset.UtcNow) is not { } delay)
        {
            return (null, leases);
        }

        await Task.Delay(delay, token);
        return (leases, await ReadAsync(cluster, space, token));
    }

    private static async Task<IReadOnlyList<V1Lease>?> ReadAsync(ClusterConnection cluster, string? space, CancellationToken token) =>
        (await OwnLeases.TryListAsync(cluster, new() { Namespace = space, FieldSelector = $"metadata.name={Name}" }, token))
            ?.Select(r => r.Value).ToList();

    private static V1Lease? Renewed(IReadOnlyList<V1Lease> before, IReadOnlyList<V1Lease> now) => now.FirstOrDefault(
        l => before.All(b => b.Metadata.Uid != l.Metadata.Uid || b.Metadata.ResourceVersion != l.Metadata.ResourceVersion) && Held(l));

    private static TimeSpan DurationOf(V1Lease lease) => TimeSpan.FromSeconds(lease.Spec.LeaseDurationSeconds ?? 0);

    private static bool Held(V1Lease lease) => !string.IsNullOrEmpty(lease.Spec?.HolderIdentity);

    private static string Full(V1Lease lease) => $"{lease.Metadata.NamespaceProperty}/{lease.Metadata.Name}";
}
