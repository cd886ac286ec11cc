using System.CommandLine;
using System.Diagnostics;
using System.Text.Json.Nodes;
using Colo.Cli.Commands;
using Colo.Cli.Status;
using Colo.Contracts;

namespace Colo.Cli.Cluster;

internal static class ClusterRequestCommands
{
    private static readonly Argument<string> Volume =
        new("volume") { Description = "The volume or its claim", HelpName = "volume", CompletionSources = { VolumeNames.Complete } };

    public static Command Checkpoint()
    {
        Command command = new("checkpoint", CheckpointsOnRequest.Help) { Volume, CheckpointsOnRequest.KeepSpec, ClusterOptions.Wait };
        command.SetAction((parsed, token) => RequestAsync(parsed, _ => VolumeRequest.Checkpoint(), token));
        return command.OnCluster();
    }

    public static Command SwitchOver()
    {
        Option<string?> to = new("--to") { Description = "The new primary (default: the current secondary)", HelpName = "NODE" };
        Command command = new("switchover", "Swap primary and secondary without losing a write") { Volume, to, ClusterOptions.Wait };
        command.SetAction(
            (parsed, token) => RequestAsync(parsed, volume => VolumeRequest.SwitchOver(parsed.GetValue(to) ?? SecondaryOf(volume)), token));
        return command.OnCluster();
    }

    public static Command FailOver()
    {
        Option<RecoveryPoint?> point = CommonOptions.RecoveryPoint();
        Command command = new("failover", "Promote the secondary if it is in sync. If both nodes are up, use switchover")
        {
            Volume, point, ClusterOptions.Wait,
        };
        ForcedFailoverOptions forced = new(command, Volume);
        command.SetAction(
            (parsed, token) => RequestAsync(parsed, volume => FailOver(volume, forced.ReadUid(parsed), parsed.GetValue(point)), token));
        return command.OnCluster();
    }

    public static Command Resync()
    {
        Option<string> node = new("--node") { Description = "The node that gets a new copy", HelpName = "NODE", Required = true };
        Command command = new("resync", "Fully resync a replica. The volume is not protected meanwhile")
        {
            Volume, node, ClusterOptions.Wait,
        };
        command.SetAction((parsed, token) => RequestAsync(parsed, _ => VolumeRequest.Resync(parsed.GetValue(node)!), token));
        return command.OnCluster();
    }

    public static Command Verify()
    {
        Option<BlockChoice?> keep = VerifyOutcome.KeepOption();
        Command command = new("verify", VerifyOutcome.Help) { Volume, keep, ClusterOptions.Wait };
        command.SetAction((parsed, token) => RequestAsync(
            parsed, _ => VolumeRequest.Verify(parsed.GetValue(keep)), token, (client, volume, request) =>
                VerifyWatch.UntilEndedAsync(client, volume, request.Value, parsed.GetValue(ClusterOptions.Timeout)?.Value, token)));
        return command.OnCluster();
    }

    private static string SecondaryOf(ClusterVolume volume) => volume.Readable().Status is { CurrentSecondary.Length: > 0 } status
        ? status.CurrentSecondary
        : throw new CommandException(
            ExitCode.Failed, $"{volume.Namespace}/{volume.Name} has no secondary to switch to. Name a node with --to");

    private static VolumeRequest FailOver(ClusterVolume volume, string? uid, RecoveryPoint? recoveryPoint)
    {
        if (uid is not null && uid != volume.DataUid)
        {
            throw new CommandException(
                ExitCode.Failed, $"'{uid}' is not the UID of {volume.Namespace}/{volume.Name}. Nothing was requested");
        }

        return VolumeRequest.FailOver(volume.Readable().Status?.Term ?? 0, uid, recoveryPoint);
    }

    /// <param name="follow">Waits for completion if the request only starts an operation.</param>
    private static async Task<int> RequestAsync(
        ParseResult parsed, Func<ClusterVolume, VolumeRequest> makeRequest, CancellationToken token,
        Func<VolumeClient, ClusterVolume, VolumeRequest, Task<int>>? follow = null)
    {
        long start = Stopwatch.GetTimestamp();
        TimeSpan timeout = parsed.TimeoutOfRequest();
        using ClusterConnection cluster = parsed.Connect(ClusterOptions.ReadTimeout);
        VolumeClient client = new(cluster);
        ClusterVolume volume = await VolumeLookup.FindAsync(client, parsed.GetValue(Volume)!, allNamespaces: false, token);
        VolumeRequest request = makeRequest(volume);
        string what = $"{request.Verb} of {volume.Namespace}/{volume.Name}";
        bool wait = parsed.GetValue(ClusterOptions.Wait);
        OperatorLease? lease = wait ? await OperatorLease.LookAsync(cluster, token) : null;
        if (request.Verb == "checkpoint" && !parsed.GetValue(CheckpointsOnRequest.KeepSpec)
            && CheckpointsOnRequest.AreOff(volume.Readable()))
        {
            await TurnOnCheckpointsAsync(client, volume, token);
        }

        ClusterVolume patched = await client.PatchAsync(volume, request.MergePatch(volume.Uid), token);
        if (lease is null)
        {
            Console.WriteLine($"{what} is requested");
            return ExitCode.Ok;
        }

        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(token);
        limit.CancelAfter(timeout);
        RequestStatus? outcome;
        try
        {
            outcome = await new RequestOutcomeWatch(client, request, volume, Console.Error).WaitForResultAsync(patched, limit.Token);
        }
        catch (OperationCanceledException) when (token.IsCancellationRequested)
        {
            throw new CommandException(ExitCode.Failed, $"{what} is still pending. To cancel it: {request.CancelCommand(volume)}");
        }
        catch (OperationCanceledException)
        {
            throw await NoOutcomeAsync(what, timeout, lease, request, volume, token);
        }

        return follow is not null && outcome is { Outcome: RequestOutcome.Fulfilled }
            ? await follow(client, volume, request)
            : Report(what, outcome, ContinuesAfterwards(request, volume), Stopwatch.GetElapsedTime(start));
    }

    private static async Task TurnOnCheckpointsAsync(VolumeClient client, ClusterVolume volume, CancellationToken token)
    {
        IReadOnlyList<ProtectedVirtualMachine> vms;
        try
        {
            vms = await new VmClient(client.Cluster).ListWholeAsync(volume.Namespace, token);
        }
        catch (CommandException e)
        {
            throw new CommandException(e.Code,
                $"{volume.Name} takes no checkpoints, and it is unknown whether a VM uses it: {e.Message}. "
                + $"If none does, set its spec.checkpoint.interval to {CheckpointsOnRequest.Interval}");
        }

        if (CheckpointsOnRequest.Obstacle(volume.Readable(), vms) is { } obstacle)
        {
            throw new CommandException(ExitCode.Failed, obstacle);
        }

        JsonObject patch = new()
        {
            ["metadata"] = new JsonObject { ["uid"] = volume.Uid },
            ["spec"] = new JsonObject { ["checkpoint"] = new JsonObject { ["interval"] = CheckpointsOnRequest.Interval.ToString() } },
        };
        await client.PatchAsync(volume, patch, token);
        await Console.Error.WriteLineAsync(CheckpointsOnRequest.Notice(volume.Name));
    }

    private static bool ContinuesAfterwards(VolumeRequest request, ClusterVolume volume) =>
        request.Verb == "resync" || (request.Verb == "switchover" && volume.Volume?.Spec.Replicas == 1);

    private static int Report(string what, RequestStatus? outcome, bool continues, TimeSpan took) => outcome switch
    {
        { Outcome: RequestOutcome.Fulfilled } =>
            Say($"{what} {(continues ? "has begun" : "is done")}: {outcome.Message} ({took.TotalMilliseconds:0} ms)"),
        { Outcome: RequestOutcome.Refused } => throw new CommandException(ExitCode.Failed, $"{what} was refused: {outcome.Message}"),
        { } => throw new CommandException(ExitCode.Failed, $"{what} failed: {outcome.Message}"),
        null =>
            throw new CommandException(ExitCode.Failed, $"{what} was accepted, but its result is unknown. See `{CalledAs.Command} events`"),
    };

    private static int Say(string sentence)
    {
        Console.WriteLine(Printable.Of(sentence));
        return ExitCode.Ok;
    }

    private static async Task<CommandException> NoOutcomeAsync(
        string what, TimeSpan timeout, OperatorLease lease, VolumeRequest request, ClusterVolume volume, CancellationToken token)
    {
        (bool? runs, string sentence) = await lease.EvaluateAsync(token);
        return new CommandException(
            runs == false ? ExitCode.NotRunning : ExitCode.TimedOut,
            $"{what}: no outcome within {new Duration(timeout)}. {char.ToUpperInvariant(sentence[0])}{sentence[1..]}. "
            + $"The request expires if it does not start within a minute. To cancel it: {request.CancelCommand(volume)}");
    }
}
