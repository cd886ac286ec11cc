using Colo.Contracts;

namespace Colo.Cli.Installation.Local;

/// <summary>The installation in one directory. Its control loop has the resources.</summary>
/// <param name="callTimeout">Limits a call that does not wait for a result.</param>
internal sealed class LocalInstallation(LocalLayout layout, TimeSpan callTimeout) : IInstallation, IController
{
    public LocalLayout Layout => layout;

    public Mode Mode => Mode.Local;

    public string Namespace => "default";

    public IVolumes Volumes => new LocalVolumes(this);

    public IVms Vms => new LocalVms(this);

    public ISnapshots Snapshots => new LocalSnapshotClient(this);

    public IManifests Manifests => new LocalManifests(layout);

    public static CommandException Missing(string kind, string? name, IEnumerable<string> known) => new(
        ExitCode.Usage,
        $"{(name is null ? $"which {kind}?" : $"no {kind} '{name}'.")} There are: {string.Join(", ", known.DefaultIfEmpty("none"))}");

    public VmDirectory DirectoryOf(RunningVm vm) => new(layout.Sockets(vm.Primary.Node), vm.Metadata.Uid!, vm.Primary.Token);

    public string NameOf(string @namespace, string name) => name;

    public Task<IController> LookAtControllerAsync(CancellationToken token) => Task.FromResult<IController>(this);

    /// <summary>Without a control loop, each call fails at once. So no command gets as far as a timeout, or an outdated status.</summary>
    public Task<(bool? Runs, string Sentence)> EvaluateAsync(CancellationToken token) =>
        Task.FromResult<(bool?, string)>((true, $"the control loop continues. Its log is {layout.ControlLog}"));

    public Task<string?> WarningAsync(IEnumerable<ListedVolume> volumes, CancellationToken token) => Task.FromResult<string?>(null);

    public Task<ControlReply> CallAsync(ControlRequest request, CancellationToken token, TimeSpan? timeout = null) =>
        LimitAsync(new ControlClient(layout).SendAsync(request, token), timeout ?? callTimeout, token);

    /// <returns>Null if no control loop listens.</returns>
    public Task<ControlReply?> TryCallAsync(ControlRequest request, CancellationToken token) =>
        LimitAsync(new ControlClient(layout).TrySendAsync(request, token), callTimeout, token);

    public void Dispose()
    {
        // Each call has a connection of its own.
    }

    private static async Task<T> LimitAsync<T>(Task<T> call, TimeSpan timeout, CancellationToken token)
    {
        try
        {
            return await call.WaitAsync(timeout, token);
        }
        catch (TimeoutException)
        {
            throw new CommandException(
                ExitCode.TimedOut, $"the control loop has not answered within {new Duration(timeout)}. What it has begun continues");
        }
    }
}
