using System.Diagnostics;
using Colo.Cli.Installation;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Vms;
using Colo.Contracts;
using Colo.Kubernetes;

namespace Colo.Cli.Standbys;

/// <summary>Follows a promotion or a demotion to its end, and prints what it waits for.</summary>
/// <param name="timeout">Null: as long as a copy may take.</param>
internal sealed class RequestProgress(ClusterConnection cluster, Standby standby, bool promotes, TimeSpan? timeout)
{
    private const string Repeat = "Repeat the command to wait again";

    /// <summary>The operator refuses a request that it has not seen within a minute.</summary>
    private static readonly TimeSpan AnswerTimeout = TimeSpan.FromSeconds(75);

    /// <summary>A list of pods costs far more than a read of the Standby.</summary>
    private static readonly TimeSpan PodsInterval = TimeSpan.FromSeconds(2);

    private readonly Dictionary<string, string> printed = new(StringComparer.Ordinal);
    private readonly Dictionary<string, DateTimeOffset> lastApplied = new(StringComparer.Ordinal);
    private long begun;
    private long? podsReadAt;

    public string Subject { get; } = $"{(promotes ? "promotion" : "demotion")} of {standby.Metadata.Namespace}/{standby.Metadata.Name}";

    public async Task FollowAsync(string request, CancellationToken token)
    {
        begun = Stopwatch.GetTimestamp();
        Remember(standby);
        try
        {
            Standby done = await UntilDoneAsync(request, token);
            Dictionary<ObjectKey, string> late = promotes ? await UntilVmsRunAsync(done.Status!, token) : [];
            Console.WriteLine(Printable.Of($"{Subject} is done. {done.Status!.Request!.Message}".TrimEnd()));
            Console.Write(StandbyView.Result(StandbySummary.Of(done, doubt: null, DateTimeOffset.UtcNow), lastApplied));
            if (late.Count > 0)
            {
                throw new CommandException(
                    ExitCode.TimedOut, $"these VMs do not run yet:{string.Concat(late.Select(vm => $"\n  {vm.Key}: {vm.Value}"))}");
            }
        }
        catch (OperationCanceledException) when (token.IsCancellationRequested)
        {
            throw new CommandException(ExitCode.Failed, $"interrupted. The {Subject} continues. {Repeat}");
        }
    }

    /// <summary>Names the pods for which a demotion waits.</summary>
    public async Task ShowPodsAsync(Standby seen, CancellationToken token)
    {
        if (promotes || (podsReadAt is { } at && Stopwatch.GetElapsedTime(at) < PodsInterval))
        {
            return;
        }

        foreach (IGrouping<string, StandbyWorkload> claims in (seen.Status?.Workloads ?? [])
            .Where(workload => workload is { Kind: WorkloadKind.Claim, IsFollowed: false })
            .GroupBy(workload => workload.Namespace, StringComparer.Ordinal))
        {
            Func<string, string[]>? usersOf = await Claims.UsersInAsync(cluster, claims.Key, token);
            foreach (StandbyWorkload claim in claims)
            {
                Print(claim.Id, usersOf?.Invoke(claim.Name) switch
                {
                    null => "stop the pods that use it. They cannot be listed",
                    [] => printed.ContainsKey(claim.Id) ? "no pod uses it any more" : "",
                    var pods => $"stop the pods that use it: {string.Join(", ", pods)}",
                });
            }
        }

        podsReadAt = Stopwatch.GetTimestamp();
    }

    private async Task<Standby> UntilDoneAsync(string request, CancellationToken token)
    {
        IController controller = await cluster.LookAtControllerAsync(token);
        TimeSpan limit = timeout ?? StatusWaits.CopyTimeout, answerLimit = limit < AnswerTimeout ? limit : AnswerTimeout;
        _ = await cluster.UntilAsync(() => ReadAsync(request, token), answerLimit, token) ?? throw await controller.TimedOutAsync(
            sentence => $"{Subject}: no answer within {new Duration(answerLimit)}. {sentence}. "
                + "The request expires unless the operator sees it within a minute",
            token);
        return await cluster.UntilAsync(LookAsync, Left(limit), token) ?? throw await controller.TimedOutAsync(
            sentence => $"{Subject}: no outcome within {new Duration(limit)}, and it continues. {sentence}. {Repeat}", token);

        async Task<Standby?> LookAsync()
        {
            Standby? seen = await ReadAsync(request, token);
            switch (seen?.Status!.Request)
            {
                case { Step: StandbyStep.Refused } answer:
                    throw new CommandException(ExitCode.Failed, $"{Subject} was refused, and nothing was changed: {answer.Message}");
                case { Step: StandbyStep.Done }:
                    return seen;
                case { } answer:
                    Print(standby.Metadata.Name, StandbyView.Join(answer.Step.ToString(), answer.Message));
                    await ShowPodsAsync(seen, token);
                    break;
            }

            return null;
        }
    }

    /// <returns>Null while the status is not about this request.</returns>
    private async Task<Standby?> ReadAsync(string request, CancellationToken token)
    {
        Standby seen = await new StandbyClient(cluster).ReadAgainAsync(standby, token);
        Remember(seen);
        return seen.Status?.Request?.Request == request ? seen
            : seen.Metadata.Annotations?.GetValueOrDefault(StandbyRequest.Annotation) == request ? null
            : throw new CommandException(
                ExitCode.Failed, $"the request for the {Subject} was replaced or removed. See `{CalledAs.Command} standby status`");
    }

    /// <summary>VMs boot in their order. So without --timeout, each one that has booted extends the wait.</summary>
    /// <returns>The VMs that should run and do not, with their messages.</returns>
    private async Task<Dictionary<ObjectKey, string>> UntilVmsRunAsync(StandbyStatus status, CancellationToken token)
    {
        (VmClient vms, VmChange boot) = (new(cluster), VmChange.Start());
        Dictionary<ObjectKey, string> waiting = status.Workloads
            .Where(workload => workload is { Kind: WorkloadKind.Vm, Phase: WorkloadPhase.Active })
            .ToDictionary(workload => new ObjectKey(workload.Namespace, workload.Name), _ => "it could not be read");
        for (bool advances = true; advances && waiting.Count > 0;)
        {
            advances = await cluster.UntilAsync(LookAsync, timeout is { } given ? Left(given) : boot.Timeout, token) is not null;
        }

        return waiting;

        async Task<object?> LookAsync()
        {
            int before = waiting.Count;
            foreach (ObjectKey key in waiting.Keys.ToArray())
            {
                (bool isSettled, string text) = await vms.FindAsync(key, token) switch
                {
                    null => (false, "it does not exist"),
                    { } vm when Standby.HolderOf(vm.Metadata) is not null => (false, "the Standby still holds it"),
                    { ShouldRun: false } => (true, "it stays stopped, as its spec or its guest says"),
                    { Status: { } seen } vm when seen.ObservedGeneration >= vm.Metadata.Generation =>
                        boot.ResultIn(seen) is null ? (false, seen.Message) : (true, $"it runs on {seen.Record.Primary!.Node}"),
                    _ => (false, "the operator has not reported on it yet"),
                };
                Print(StandbyWorkload.IdOf(key.Namespace, WorkloadKind.Vm, key.Name), waiting[key] = text);
                if (isSettled)
                {
                    waiting.Remove(key);
                }
            }

            return waiting.Count < before ? waiting : null;
        }
    }

    private void Remember(Standby seen)
    {
        foreach (StandbyWorkload workload in (seen.Status?.Workloads ?? []).Where(workload => workload.AppliedTime is not null))
        {
            lastApplied[workload.Id] = workload.AppliedTime!.Value;
        }
    }

    private TimeSpan Left(TimeSpan limit) => limit - Stopwatch.GetElapsedTime(begun);

    private void Print(string subject, string text)
    {
        if (text.Length > 0 && printed.GetValueOrDefault(subject) != text)
        {
            Console.Error.WriteLine(Printable.Of($"{subject}: {printed[subject] = text}"));
        }
    }
}
