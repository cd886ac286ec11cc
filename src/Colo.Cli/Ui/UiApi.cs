using System.Collections.Concurrent;
using System.Net;
using System.Net.WebSockets;
using System.Text;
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

    public async Task<object> AnswerAsync(HttpListenerRequest request, CancellationToken token)
    {
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(token);
        limit.CancelAfter(timeout);
        if (request is { HttpMethod: "GET", Url.AbsolutePath: "/api/overview" })
        {
            return await overview.GetPromptlyAsync(token);
        }

        Overview now = await overview.GetAsync(token);
        string? id = request.QueryString["id"];
        switch (request.HttpMethod, request.Url!.AbsolutePath)
        {
            case ("GET", "/api/history"):
                return await HistoryAsync(installation, Find(now.Volumes, volume => volume.Id == id).Metadata, limit.Token);
            case ("GET", "/api/vm-history"):
                ObjectMetadata vm = Find(now.Vms, one => one.Id == id).Metadata;
                return new History(await EventsAsync(installation.Vms.EventsAsync(vm.Namespace, vm.Name, limit.Token), vm), null);
            case ("GET", "/api/loss"):
                return await source.WithoutAsync(Find(now.Nodes ?? [], node => node.Name == id).Name, limit.Token);
            case ("POST", "/api/run"):
                ActionView[] offered = [.. now.Actions, .. now.Volumes.SelectMany(v => v.Actions), .. now.Vms.SelectMany(v => v.Actions)];
                return await ActionRun.RunAsync(Find(offered, action => action.Obstacle is null && action.Command == id), request, token);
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
