using System.Runtime.CompilerServices;
using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Contracts;
using k8s.Models;

namespace Colo.Cli.Installation.Local;

internal sealed class LocalVolumes(LocalInstallation local) : IVolumes
{
    private const string LoopNotRunning =
        "the control loop does not run: there is no automatic failover or resync (`coloctl local up` starts it)";

    private static readonly TimeSpan WatchInterval = TimeSpan.FromSeconds(1);

    public async Task<ListedVolume> GetAsync(string? name, bool allNamespaces, CancellationToken token) =>
        (await CallAsync(new(ControlVerb.GetVolume, name), token))[0];

    public async Task<ListedVolume?> FindAsync(string @namespace, string name, CancellationToken token) =>
        (await CallAsync(new(ControlVerb.ListVolumes, name), token)).FirstOrDefault();

    public async Task<IReadOnlyList<ListedVolume>> ListAsync(string? @namespace, CancellationToken token) =>
        await CallAsync(new(ControlVerb.ListVolumes), token);

    /// <summary>Without a control loop, it asks the agents.</summary>
    public async IAsyncEnumerable<VolumeListing> WatchAsync(VolumeSelection selection, [EnumeratorCancellation] CancellationToken token)
    {
        for (string? name = selection.Name; ; await Task.Delay(WatchInterval, token))
        {
            LocalState state = LocalState.LoadRequired(local.Layout);
            ControlReply? reply = await local.TryCallAsync(new(ControlVerb.ListVolumes, name), token);
            IReadOnlyList<VolumeReport> reports = reply?.Volumes ?? await DirectStatus.ReadAsync(local.Layout, state, token);
            ListedVolume[] volumes = [.. reports.Select(Listed).Where(volume => name is null || volume.Name == name)];
            yield return volumes.Length == 0 && name is not null
                ? throw LocalInstallation.Missing("volume", name, state.Volumes.Select(volume => volume.Name))
                : new(volumes, new(), reply is null ? QuotedCommands.Complete(LoopNotRunning) : null);
        }
    }

    public async Task<ListedVolume> PatchAsync(ListedVolume volume, JsonObject mergePatch, CancellationToken token) =>
        (await CallAsync(new(ControlVerb.PatchVolume, volume.Name) { Patch = mergePatch }, token))[0];

    public async Task<RequestStatus?> RequestAsync(ListedVolume volume, VolumeRequest request, TimeSpan? timeout, CancellationToken token)
    {
        ControlRequest call = new(ControlVerb.Request, volume.Name) { Request = request, Waits = timeout is not null };
        return (await (timeout is { } limit
            ? new ControlClient(local.Layout).SendAsync(call, token).WaitAsync(limit, token)
            : local.CallAsync(call, token))).Outcome;
    }

    public async Task<IReadOnlyList<RecordedEvent>> EventsAsync(string? @namespace, string? name, CancellationToken token) =>
    [
        .. from report in (await local.CallAsync(new(ControlVerb.ListVolumes, name), token)).Volumes
           from happened in report.Events
           orderby happened.Time
           select happened with { Volume = report.Volume.Metadata.Name, Message = QuotedCommands.Complete(happened.Message) },
    ];

    public async Task<ReplicatedVolume> DescribeUploadAsync(string name, CancellationToken token)
    {
        ListedVolume listed = await GetAsync(name, allNamespaces: false, token);
        return listed.Readable() with { Status = listed.Status with { RecordFill = local.Layout.RecordOf(listed.Uid).Read()?.Fill } };
    }

    public async Task<Stream> OpenUploadAsync(string name, CancellationToken token)
    {
        ListedVolume listed = await GetAsync(name, allNamespaces: false, token);
        return await LocalSessions.OpenAsync(local.Layout, listed.Status.CurrentPrimary, new() { UploadUid = listed.Uid }, token);
    }

    /// <summary>Its version only has to differ after a change, also of its events.</summary>
    private static ListedVolume Listed(VolumeReport report)
    {
        ObjectMetadata given = report.Volume.Metadata;
        V1ObjectMeta metadata = new()
        {
            NamespaceProperty = given.Namespace,
            Name = given.Name,
            Uid = given.Uid,
            ResourceVersion = VolumeDocument.ToJson(report),
        };
        ReplicatedVolume volume = report.Volume.Status is not { } status ? report.Volume : report.Volume with
        {
            Status = status with
            {
                Message = QuotedCommands.Complete(status.Message),
                Conditions = [.. status.Conditions.Select(one => one with { Message = QuotedCommands.Complete(one.Message) })],
                Fill = status.Fill is { } fill ? fill with { Message = QuotedCommands.Complete(fill.Message) } : null,
            },
        };
        JsonObject document = JsonSerializer.SerializeToNode(volume, VolumeDocument.JsonOptions)!.AsObject();
        return new(new(metadata, document)) { Snapshots = report.Snapshots };
    }

    private async Task<ListedVolume[]> CallAsync(ControlRequest request, CancellationToken token) =>
        [.. (await local.CallAsync(request, token)).Volumes.Select(Listed)];
}
