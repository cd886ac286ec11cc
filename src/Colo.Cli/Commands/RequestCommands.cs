using System.CommandLine;
using System.Diagnostics;
using Colo.Contracts;
using Colo.Cli.Local;
using Colo.Cli.Status;
using Colo.Control;

namespace Colo.Cli.Commands;

internal static class RequestCommands
{
    public static Command Checkpoint()
    {
        Argument<string?> volume = CommonOptions.Volume();
        Option<Duration> timeout = CommonOptions.Timeout("How long to wait for the result", 60);
        Command command = new("checkpoint", CheckpointsOnRequest.Help) { volume, CheckpointsOnRequest.KeepSpec, timeout };
        command.SetAction((parsed, token) => RequestAsync(
            parsed.Layout(),
            new ControlRequest("checkpoint", parsed.GetValue(volume)) { KeepsSpec = parsed.GetValue(CheckpointsOnRequest.KeepSpec) },
            parsed.GetValue(timeout), token));
        return command;
    }

    public static Command SwitchOver()
    {
        Argument<string?> volume = CommonOptions.Volume();
        Option<string?> to = new("--to") { Description = "The new primary (default: the current secondary)", HelpName = "NODE" };
        Option<Duration> timeout = CommonOptions.Timeout("How long to wait for the result", 60);
        Command command = new("switchover", "Swap primary and secondary without losing a write") { volume, to, timeout };
        command.SetAction((parsed, token) => RequestAsync(
            parsed.Layout(), new ControlRequest("switchover", parsed.GetValue(volume)) { To = parsed.GetValue(to) },
            parsed.GetValue(timeout), token));
        return command;
    }

    public static Command FailOver()
    {
        Argument<string?> volume = CommonOptions.Volume();
        Option<RecoveryPoint?> point = CommonOptions.RecoveryPoint();
        Option<Duration> timeout = CommonOptions.Timeout("How long to wait for the result", 60);
        Command command = new("failover", "Promote the secondary if it is in sync. If both nodes are up, use switchover")
        {
            volume, point, timeout,
        };
        ForcedFailoverOptions forced = new(command, volume);
        command.SetAction((parsed, token) =>
        {
            string? uid = forced.ReadUid(parsed);
            ControlRequest request = new("failover", parsed.GetValue(volume) ?? forced.TrailingVolume(parsed))
            {
                Failover = new(0, parsed.GetValue(point), uid, uid is not null),
            };
            return RequestAsync(parsed.Layout(), request, parsed.GetValue(timeout), token);
        });
        return command;
    }

    public static Command Resync()
    {
        Argument<string?> volume = CommonOptions.Volume();
        Option<string> node = new("--node") { Description = "The node that gets a new copy", HelpName = "NODE", Required = true };
        Option<Duration> timeout = CommonOptions.Timeout("How long to wait for the start", 60);
        Command command = new("resync", "Fully resync a replica. The volume is not protected meanwhile") { volume, node, timeout };
        command.SetAction((parsed, token) => RequestAsync(
            parsed.Layout(), new ControlRequest("resync", parsed.GetValue(volume)) { To = parsed.GetValue(node) },
            parsed.GetValue(timeout), token));
        return command;
    }

    public static Command Verify()
    {
        Argument<string?> volume = CommonOptions.Volume();
        Option<Duration> timeout = CommonOptions.Timeout("How long to wait for the result", TimeSpan.FromDays(1).TotalSeconds);
        Option<BlockChoice?> keep = VerifyOutcome.KeepOption();
        Command command = new("verify", VerifyOutcome.Help) { volume, keep, timeout };
        command.SetAction(async (parsed, token) =>
        {
            ControlRequest request = new("verify", parsed.GetValue(volume)) { Id = VerifyId.New(parsed.GetValue(keep)) };
            TimeSpan bound = parsed.GetValue(timeout);
            ControlReply begun = await RequireAsync(parsed.Layout(), request, bound, token);
            string name = begun.Volumes.Single().Volume.Metadata.Name;
            VerifyProgressLine line = new(name, Console.Error);
            return await new VolumeWaiter(parsed.Layout(), Console.Error)
                .UntilAsync(name, s => line.HasEnded(s.Verify, request.Id), bound, token) is { } ended
                ? VerifyOutcome.Report(name, ended.Single().Volume.Status!)
                : throw new CommandException(
                    ExitCode.TimedOut, $"verify: not complete within {new Duration(bound)}. It continues. See status");
        });
        return command;
    }

    public static Command Wait()
    {
        Argument<string?> volume = CommonOptions.Volume();
        Option<VolumePhase?> phase =
            CommonOptions.Choice<VolumePhase>("The phase to wait for (default: Protected, or SingleCopy with one copy)", "--for");
        Option<string?> primary = new("--primary") { Description = "Also wait until this node serves as primary", HelpName = "NODE" };
        Option<bool> serving = new("--serving") { Description = "Wait for a serving primary only, whatever the phase" };
        Option<Duration> timeout = CommonOptions.Timeout("How long to wait", 60);
        Command command = new("wait", "Wait until a volume (or all) has reached a phase") { volume, phase, primary, serving, timeout };
        command.SetAction(async (parsed, token) =>
        {
            VolumePhase? wanted = parsed.GetValue(phase);
            string? node = parsed.GetValue(primary);
            bool onlyServing = parsed.GetValue(serving);
            bool Reached(ReplicatedVolumeStatus s) =>
                (onlyServing ? s.Conditions.Any(c => c is { Type: ConditionType.Ready, Status: "True" })
                    : wanted is null ? s.HasWantedCopies()
                    : s.Phase == wanted) &&
                (node is null || s.CurrentPrimary == node);
            TimeSpan bound = parsed.GetValue(timeout);
            return await new VolumeWaiter(parsed.Layout(), Console.Error).UntilAsync(parsed.GetValue(volume), Reached, bound, token) is null
                ? throw new CommandException(ExitCode.TimedOut, $"timed out after {new Duration(bound)}")
                : ExitCode.Ok;
        });
        return command;
    }

    private static async Task<int> RequestAsync(LocalLayout layout, ControlRequest request, TimeSpan timeout, CancellationToken token)
    {
        long start = Stopwatch.GetTimestamp();
        ControlReply reply = await RequireAsync(layout, request, timeout, token);
        Console.WriteLine($"{reply.Message} ({Stopwatch.GetElapsedTime(start).TotalMilliseconds:0} ms)");
        return ExitCode.Ok;
    }

    private static async Task<ControlReply> RequireAsync(
        LocalLayout layout, ControlRequest request, TimeSpan timeout, CancellationToken token)
    {
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(token);
        limit.CancelAfter(timeout);
        try
        {
            ControlReply reply = await new ControlClient(layout).SendAsync(request, limit.Token);
            if (reply.Notice is { } notice)
            {
                await Console.Error.WriteLineAsync(notice);
            }

            return reply.Done ? reply : throw new CommandException(ExitCode.Failed, $"{request.Verb} failed: {reply.Message}");
        }
        catch (OperationCanceledException) when (!token.IsCancellationRequested)
        {
            throw new CommandException(
                ExitCode.TimedOut, $"{request.Verb}: no outcome within {new Duration(timeout)}. It continues. See status");
        }
    }
}
