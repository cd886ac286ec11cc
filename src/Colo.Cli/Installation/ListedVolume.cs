using System.Globalization;
using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Cli.Installation.Local;
using Colo.Contracts;
using Colo.Kubernetes;

namespace Colo.Cli.Installation;

/// <summary>An object that cannot be parsed is still listed by name, with the reason.</summary>
internal sealed class ListedVolume
{
    private readonly Resource<JsonObject> resource;
    private readonly JsonObject document;

    public ListedVolume(Resource<JsonObject> resource)
    {
        this.resource = resource;
        document = RecordedStatus.Of(resource.Value);
        try
        {
            Volume = document.Deserialize<ReplicatedVolume>(VolumeDocument.JsonOptions);
        }
        catch (JsonException e)
        {
            Problem = e.Message;
        }
    }

    public string Namespace => resource.Key.Namespace;

    public string Name => resource.Key.Name;

    public string Uid => resource.Uid;

    /// <inheritdoc cref="ReplicatedVolume.DataUid"/>
    public string DataUid => Volume?.DataUid ?? Uid;

    public string ResourceVersion => resource.ResourceVersion;

    /// <summary>False only if this state is known to be older than <paramref name="other"/>: caches of the server may lag.</summary>
    public bool IsAtLeastAsNewAs(ListedVolume other) =>
        !ulong.TryParse(resource.ResourceVersion, NumberStyles.None, CultureInfo.InvariantCulture, out ulong mine) ||
        !ulong.TryParse(other.resource.ResourceVersion, NumberStyles.None, CultureInfo.InvariantCulture, out ulong others) ||
        mine >= others;

    public DateTimeOffset? Created => resource.Metadata.CreationTimestamp is { } at ? new DateTimeOffset(at.ToUniversalTime()) : null;

    public ReplicatedVolume? Volume { get; }

    public string? Problem { get; }

    /// <summary>Only a local installation reports it.</summary>
    public SnapshotSummary? Snapshots { get; init; }

    public ReplicatedVolumeStatus Status => Volume?.Status ?? new ReplicatedVolumeStatus();

    public bool HasFinalizer(string finalizer) => resource.Metadata.Finalizers?.Contains(finalizer) == true;

    public string? Annotation(string key) =>
        resource.Metadata.Annotations is { } all && all.TryGetValue(key, out string? value) ? value : null;

    /// <summary>The whole object for machine-readable output. Like kubectl, it omits managedFields.</summary>
    public JsonObject Document()
    {
        JsonObject copy = (JsonObject)document.DeepClone();
        (copy["metadata"] as JsonObject)?.Remove("managedFields");
        return copy;
    }

    public ReplicatedVolume Readable() => Volume ??
        throw new CommandException(
            ExitCode.Failed, $"{Namespace}/{Name} is not a ReplicatedVolume that this version of coloctl reads: {Problem}");
}
