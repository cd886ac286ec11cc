using System.Text.Json.Nodes;
using Colo.Cli.Output;
using Colo.Kubernetes;
using Microsoft.Extensions.Logging.Abstractions;

namespace Colo.Cli.Installation.Cluster;

/// <summary>Watches volumes until it is disposed. It retries after any error, also if the user may not list or watch them.</summary>
internal sealed class FollowedVolumes : IAsyncDisposable
{
    private readonly Informer<JsonObject> informer;
    private readonly SemaphoreSlim changed = new(0);
    private readonly CancellationTokenSource end = new();
    private readonly Task following;

    /// <param name="namespace">Null: all namespaces.</param>
    /// <param name="name">Null: all volumes.</param>
    public FollowedVolumes(ClusterConnection cluster, string? @namespace, string? name)
    {
        InformerOptions options = new()
        {
            Namespace = @namespace,
            FieldSelector = name is null ? null : $"metadata.name={name}",
            MaxBackoff = TimeSpan.FromSeconds(2),
        };
        informer = new(cluster.Client, VolumeClient.Type, options, TimeProvider.System, NullLogger.Instance);
        informer.Changed += _ => changed.Release();
        following = informer.RunAsync(end.Token);
    }

    /// <summary>Null until the volumes have been listed.</summary>
    public IReadOnlyList<ListedVolume>? Current => informer.Synced.IsCompletedSuccessfully ? VolumeClient.Sorted(informer.List()) : null;

    /// <summary>An idle watch still receives a bookmark every minute.</summary>
    public string? Outage => informer.SilentFor is { TotalSeconds: > 90 } silent
        ? $"the cluster has not answered for {Age.Span(silent)}. This status may be outdated"
        : null;

    /// <summary>Waits for a change. A burst of changes counts as one.</summary>
    public async Task WaitAsync(TimeSpan longest, CancellationToken token)
    {
        Task next = informer.Synced.IsCompleted ? changed.WaitAsync(longest, token) : informer.Synced.WaitAsync(longest, token);
        await next.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        while (changed.Wait(0, token))
        {
            // The next read shows them all.
        }
    }

    public async ValueTask DisposeAsync()
    {
        await end.CancelAsync();
        await following.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        end.Dispose();
        changed.Dispose();
    }
}
