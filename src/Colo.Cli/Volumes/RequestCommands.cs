using System.CommandLine;
using System.Diagnostics;
using Colo.Cli.Installation;
using Colo.Cli.Output;
using Colo.Contracts;
using Colo.Control;

namespace Colo.Cli.Volumes;

/// <summary>The five requests to a volume.</summary>
internal static class RequestCommands
{
    public static Command Checkpoint(Mode mode)
    {
        Option<bool> keepSpec =
            new("--keep-spec") { Description = "Fail if the volume takes no checkpoints, instead of changing its spec" };
        Command command = new("checkpoint", CheckpointsOnRequest.Help) { keepSpec };
        return Complete(mode, command, async (target, token) =>
        {
            if (!target.Parsed.GetValue(keepSpec))
            {
                await CheckpointsOnRequest.TurnOnAsync(target.Installation, target.Volume, token);
            }

            return await target.RunAsync(VolumeRequest.Checkpoint(), token);
        });
    }

    public static Command SwitchOver(Mode mode)
    {
        Option<string?> to = new("--to") { Description = "The new primary (default: the first secondary)", HelpName = "NODE" };
        Command command = new("switchover", "Swap the primary and a secondary without losing a write") { to };
        return Complete(
            mode, command,
            (target, token) => target.RunAsync(VolumeRequest.SwitchOver(target.Parsed.GetValue(to) ?? SecondaryOf(target)), token));
    }

    public static Command FailOver(Mode mode)
    {
        Option<RecoveryPoint?> point = CommonOptions.Choice<RecoveryPoint>(
            "Recover the latest write or the last checkpoint (default: as in the spec)", "--recovery-point");
        Option<bool> force = new("--force")
        {
            Description = "Promote the newest complete copy that is reachable, even if it lacks writes. Needs --accept-data-loss",
        };
        Option<string?> accept = new("--accept-data-loss")
        {
            Description = "UID of the volume (see status). You accept that writes which only the lost copy has are gone",
            HelpName = "UID",
        };
        Command command =
            new("failover", "Promote a secondary that is in sync. If the primary is up, use switchover") { point, force, accept };
        command.Refuse(
            result => result.IsOn(force) != result.GetResult(accept) is not null,
            "--force and --accept-data-loss UID must be used together. They discard acknowledged writes of that volume");
        return Complete(mode, command, (target, token) =>
        {
            (string? uid, long term) = (target.Parsed.GetValue(accept), target.Volume.Readable().Status?.Term ?? 0);
            return uid is null || uid == target.Volume.DataUid
                ? target.RunAsync(VolumeRequest.FailOver(term, uid, target.Parsed.GetValue(point)), token)
                : throw new CommandException(ExitCode.Failed, $"'{uid}' is not the UID of {target.Name}. Nothing was requested");
        });
    }

    public static Command Resync(Mode mode)
    {
        Option<string> node = new("--node") { Description = "The node that gets a new copy", HelpName = "NODE", Required = true };
        Command command = new("resync", "Fully resync a copy. The volume lacks it meanwhile") { node };
        return Complete(mode, command, (target, token) => target.RunAsync(VolumeRequest.Resync(target.Parsed.GetValue(node)!), token));
    }

    public static Command Verify(Mode mode)
    {
        Option<BlockChoice?> keep = VerifyOutcome.KeepOption();
        return Complete(mode, new("verify", VerifyOutcome.Help) { keep }, async (target, token) =>
        {
            VolumeRequest request = VolumeRequest.Verify(target.Parsed.GetValue(keep));
            RequestStatus outcome = await target.SubmitAsync(request, token);
            return outcome.Outcome == RequestOutcome.Fulfilled
                ? await VerifyWatch.UntilEndedAsync(target.Installation, target.Volume, request.Value, target.Parsed.GivenTimeout(), token)
                : target.Report(request, outcome);
        });
    }

    private static string SecondaryOf(Target target) => target.Volume.Readable().Status is { CurrentSecondary.Length: > 0 } status
        ? status.CurrentSecondary
        : throw new CommandException(ExitCode.Failed, $"{target.Name} has no secondary to switch to. Name a node with --to");

    private static Command Complete(Mode mode, Command command, Func<Target, CancellationToken, Task<int>> action)
    {
        Argument<string?> name = mode.Volume();
        command.Add(name);
        command.Add(WaitOptions.Wait);
        return mode.Request(command, async (installation, parsed, token) =>
        {
            try
            {
                ListedVolume volume = await installation.Volumes.GetAsync(parsed.GetValue(name), allNamespaces: false, token);
                return await action(new(installation, parsed, volume), token);
            }
            catch (CommandException e) when (e.Code == ExitCode.Usage && mode.IsLocal)
            {
                // For scripts, a local request that names no volume is a refused one.
                throw new CommandException(ExitCode.Failed, e.Message);
            }
        });
    }

    /// <summary>The volume that the user has named.</summary>
    private sealed record Target(IInstallation Installation, ParseResult Parsed, ListedVolume Volume)
    {
        private readonly long start = Stopwatch.GetTimestamp();

        public string Name => Installation.NameOf(Volume.Namespace, Volume.Name);

        public async Task<int> RunAsync(VolumeRequest request, CancellationToken token) =>
            Report(request, await SubmitAsync(request, token));

        public async Task<RequestStatus> SubmitAsync(VolumeRequest request, CancellationToken token)
        {
            string what = $"{request.Verb} of {Name}";
            string cancel = Installation.Mode.IsLocal ? "" : $" To cancel it: {request.CancelCommand(Volume)}";
            TimeSpan timeout = Parsed.TimeoutOfRequest();
            IController? controller = Parsed.GetValue(WaitOptions.Wait) ? await Installation.LookAtControllerAsync(token) : null;
            try
            {
                return await Installation.Volumes.RequestAsync(Volume, request, controller is null ? null : timeout, token)
                    ?? throw new CommandException(
                        ExitCode.Failed, $"{what} was accepted, but its result is unknown. See `{Installation.Mode.Command} events`");
            }
            catch (OperationCanceledException) when (token.IsCancellationRequested)
            {
                throw new CommandException(ExitCode.Failed, $"{what} is still pending.{cancel}");
            }
            catch (TimeoutException) when (controller is not null)
            {
                throw await controller.TimedOutAsync(
                    sentence => $"{what}: no outcome within {new Duration(timeout)}. {sentence}. "
                        + $"The request expires if it does not start within a minute.{cancel}",
                    token);
            }
        }

        public int Report(VolumeRequest request, RequestStatus outcome)
        {
            string what = $"{request.Verb} of {Name}", took = $"{Stopwatch.GetElapsedTime(start).TotalMilliseconds:0} ms";
            bool continues =
                request.Kind == RequestVerb.Resync || (request.Kind == RequestVerb.Switchover && Volume.Volume?.Spec.Replicas == 1);
            Console.WriteLine(Printable.Of(outcome.Outcome switch
            {
                RequestOutcome.Accepted => $"{what} is requested",
                RequestOutcome.Fulfilled => $"{what} {(continues ? "has begun" : "is done")}: {outcome.Message} ({took})",
                RequestOutcome.Refused => throw new CommandException(ExitCode.Failed, $"{what} was refused: {outcome.Message}"),
                _ => throw new CommandException(ExitCode.Failed, $"{what} failed: {outcome.Message}"),
            }));
            return ExitCode.Ok;
        }
    }
}
