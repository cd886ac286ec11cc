using System.Collections.Concurrent;
using System.Net;
using System.Net.WebSockets;
using System.Text;
using System.Text.Json;
using Colo.Cli.Installation;
using Colo.Cli.VmAccess;
using Colo.Contracts;
using Colo.Kubernetes;

namespace Colo.Cli.Ui;

/// <summary>The calls of the page. Each can only name an object or a command that the overview lists.</summary>
/// <param name="timeout">For each reading.</param>
internal sealed class UiApi(IInstallation installation, IUiSource source, TimeSpan timeout)
{
    /// <summary>Tells a page that it must not connect again. parts/guest.tsx has the same code.</summary>
    private const WebSocketCloseStatus Displaced = (WebSocketCloseStatus)4000;

    private readonly OverviewCache overview = new(source, timeout);

    /// <summary>The newest session of each VM's console.</summary>
    private readonly ConcurrentDictionary<string, WebSocket> consoles = new(StringComparer.Ordinal);

    /// <summary>The running actions, by a key that their dialog has chosen.</summary>
    private readonly ConcurrentDictionary<string, ActionRun> runs = new(StringComparer.Ordinal);

    public async Task<object> AnswerAsync(HttpListenerRequest request, CancellationToken token)
    {
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(token);
        limit.CancelAfter(timeout);
        if (request is { HttpMethod: "GET", Url.AbsolutePath: "/api/overview" })
        {
            return await overview.GetPromptlyAsync(token);
        }

        string? id = request.QueryString["id"];
        if (request is { HttpMethod: "GET", Url.AbsolutePath: "/api/progress" })
        {
            return runs.GetValueOrDefault(id ?? "")?.Progress ?? "";
        }

        Overview now = await overview.GetAsync(token);
        switch (request.HttpMethod, request.Url!.AbsolutePath)
        {
            case ("GET", "/api/history"):
                return await HistoryAsync(installation, Find(now.Volumes, one => one.Id == id).Metadata, limit.Token);
            case ("GET", "/api/vm-history"):
                ObjectMetadata vm = Find(now.Vms, one => one.Id == id).Metadata;
                return new History(await EventsAsync(installation.Vms.EventsAsync(vm.Namespace, vm.Name, limit.Token), vm), null);
            case ("GET", "/api/usage"):
                VolumeView volume = Find(now.Volumes, one => one.Id == id);
                string? primary = volume.Copies.FirstOrDefault(copy => copy.Role == Role.Primary)?.Node;
                return await UsageAsync(ReplicatedVolume.Plural, volume.Metadata, primary, limit.Token);
            case ("GET", "/api/vm-usage"):
                VmView guest = Find(now.Vms, one => one.Id == id);
                return await UsageAsync(ProtectedVirtualMachine.Plural, guest.Metadata, guest.Node, limit.Token);
            case ("GET", "/api/loss"):
                return await source.WithoutAsync(Find(now.Nodes ?? [], node => node.Name == id).Name, limit.Token);
            case ("POST", "/api/run"):
                ActionView[] offered = [.. now.Actions, .. now.Volumes.SelectMany(v => v.Actions), .. now.Vms.SelectMany(v => v.Actions)];
                return await RunAsync(Find(offered, action => action.Obstacle is null && action.Command == id), request, token);
            default:
                throw new CommandException(ExitCode.Usage, "there is no such call");
        }
    }

    /// <summary>Joins a WebSocket to a VM's screen or console. A page cannot read a refusal, so the last frame names it.</summary>
    public async Task RelayAsync(HttpListenerContext context, CancellationToken token)
    {
        using WebSocket page = (await context.AcceptWebSocketAsync(subProtocol: null)).WebSocket;
        string reason;
        WebSocketCloseStatus status = WebSocketCloseStatus.NormalClosure;
        try
        {
            VmView vm = Find((await overview.GetAsync(token)).Vms, one => one.Id == context.Request.QueryString["id"]);
            VmChannel channel = context.Request.Url!.AbsolutePath == "/api/screen" ? VmChannel.Vnc : VmChannel.Console;
            if (channel == VmChannel.Console)
            {
                consoles[vm.Id] = page;
            }

            await using Stream guest = await installation.Vms.ConnectAsync(vm.Namespace, vm.Name, channel, token);
            await ByteRelay.JoinAsync(WebSocketStream.Create(page, WebSocketMessageType.Binary), guest, token);
            (status, reason) = channel == VmChannel.Console && consoles[vm.Id] != page
                ? (Displaced, "another tab has opened this console")
                : (status, SessionEnd.ReasonOf(guest) ?? "");
        }
        catch (Exception e) when (e is CommandException or IOException)
        {
            reason = e.Message;
        }

        // The frame has room for 123 bytes.
        reason = Encoding.ASCII.GetString([.. Encoding.ASCII.GetBytes(reason).Take(123)]);
        await page.CloseOutputAsync(status, reason, token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    internal static async Task<History> HistoryAsync(IInstallation installation, ObjectMetadata volume, CancellationToken token)
    {
        (string @namespace, string name) = (volume.Namespace, volume.Name);
        IReadOnlyList<SnapshotRow>? snapshots = await OptionalAsync(installation.Snapshots.ListAsync(scope: null, token))
            ?? await OptionalAsync(installation.Snapshots.ListAsync(@namespace, token));
        return new(
            await EventsAsync(installation.Volumes.EventsAsync(@namespace, name, token), volume),
            snapshots?.Where(row => row.Key.Namespace == @namespace && row.Snapshot.Spec.Volume == name).Select(SnapshotView.Of).ToArray());
    }

    private async Task<JsonElement> UsageAsync(string plural, ObjectMetadata subject, string? node, CancellationToken token) =>
        JsonElement.Parse(node is null ? "{}" : await source.ReadUsageAsync(plural, subject, node, token));

    private async Task<ActionResult> RunAsync(ActionView action, HttpListenerRequest request, CancellationToken token)
    {
        string key = request.QueryString["run"] ?? "";
        try
        {
            return await (runs[key] = new(action, request)).RunAsync(token);
        }
        finally
        {
            runs.TryRemove(key, out _);
        }
    }

    private static async Task<EventView[]?> EventsAsync(Task<IReadOnlyList<RecordedEvent>> reading, ObjectMetadata owner) =>
        (await OptionalAsync(reading))?.Where(e => e.IsOf(owner.Uid)).Select(e => new EventView(e.Time, e.IsWarning, e.Reason, e.Message))
            .ToArray();

    private static async Task<T?> OptionalAsync<T>(Task<T> reading)
        where T : class
    {
        try
        {
            return await reading;
        }
        catch (CommandException e) when (e.InnerException is ApiException { Kind: ApiErrorKind.Forbidden })
        {
            return null;
        }
    }

    private static T Find<T>(IEnumerable<T> listed, Func<T, bool> matches)
        where T : class =>
        listed.FirstOrDefault(matches) ?? throw new CommandException(ExitCode.Usage, "that is no longer available");
}
