using System.CommandLine;
using Colo.Cli.Installation;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Output;
using Colo.Contracts;

namespace Colo.Cli.Standbys;

internal static class StandbyCommands
{
    private static readonly Option<bool> Yes = new("--yes", "-y") { Description = "Do not ask for confirmation" };

    public static Command Create() => new("standby", "Show, promote or demote a site that follows the backups of another")
    {
        Status(), Promote(), Demote(), DrillCommand.Create(), NodeClient.OperatorNamespace,
    };

    private static Command Status()
    {
        Argument<string?> name = StandbyClient.NameArgument();
        Command command = new("status", "Show how much a promotion would lose now, and what needs attention") { name, Documents.Format };
        return Mode.ClusterReading(command, async (cluster, parsed, token) =>
        {
            Standby standby = await new StandbyClient(cluster).FindAsync(parsed.GetValue(name), NodeClient.NamespaceOf(parsed), token);
            (bool? runs, string? doubt) = await OperatorLease.CheckAsync(cluster, standby.Metadata.Namespace, token);
            StandbySummary summary = StandbySummary.Of(standby, doubt, DateTimeOffset.UtcNow);
            if (!Documents.TryWrite(parsed.GetValue(Documents.Format), summary))
            {
                Console.Write(StandbyView.Status(summary, DateTimeOffset.UtcNow));
            }

            return runs == false ? ExitCode.NotRunning : ExitCode.Ok;
        });
    }

    private static Command Promote()
    {
        Option<bool> asIs = new("--as-is") { Description = "Use the states that this cluster holds, and wait for no newer backup" };
        Option<bool> skip = new("--skip-unready") { Description = "Leave out the VMs and claims that cannot be promoted" };
        Option<bool> force = new("--force")
        {
            Description = "Go ahead although the target fails, or another cluster has promoted. Both may then run the workloads",
        };
        return Request(
            new("promote", "Take over the VMs and claims, and wait until the VMs run") { asIs, skip, force },
            parsed => new(Promotes: true, Time: default)
            {
                AsIs = parsed.GetValue(asIs),
                SkipsUnready = parsed.GetValue(skip),
                IsForced = parsed.GetValue(force),
            });
    }

    private static Command Demote() => Request(
        new("demote", "Stop the VMs, hand the VMs and claims over, and follow the other cluster"), _ => new(Promotes: false, default));

    /// <param name="wishOf">The request without its time.</param>
    private static Command Request(Command command, Func<ParseResult, StandbyRequest> wishOf)
    {
        Argument<string?> name = StandbyClient.NameArgument();
        command.Add(name);
        command.Add(Yes);
        command.Add(WaitOptions.Wait);
        return Mode.ClusterRequest(command, async (cluster, parsed, token) =>
        {
            (StandbyClient client, StandbyRequest wish) = (new(cluster), wishOf(parsed));
            Standby standby = await client.FindAsync(parsed.GetValue(name), NodeClient.NamespaceOf(parsed), token);
            (_, string? doubt) = await OperatorLease.CheckAsync(cluster, standby.Metadata.Namespace, token);
            StandbySummary summary = StandbySummary.Of(standby, doubt, DateTimeOffset.UtcNow);
            Console.WriteLine(StandbyView.Status(summary, DateTimeOffset.UtcNow));
            RequestProgress progress = new(cluster, standby, wish.Promotes, parsed.GivenTimeout());
            string? request = IsUnfinished(summary) || HasResult(summary, wish.Promotes) ? EarlierRequest(standby, wish) : null;
            if (request is null)
            {
                await progress.ShowPodsAsync(standby, token);
                if (!parsed.GetValue(Yes))
                {
                    await ConfirmAsync(wish, cluster, token);
                }

                // A request expires, so its time is taken after the question.
                request = (wish with { Time = DateTimeOffset.UtcNow }).Format();
                await client.AnnotateAsync(standby, StandbyRequest.Annotation, request, token);
            }
            else
            {
                Console.WriteLine(Printable.Of($"This continues the request '{request}'."));
            }

            if (parsed.GetValue(WaitOptions.Wait))
            {
                await progress.FollowAsync(request, token);
            }
            else
            {
                Console.WriteLine($"{progress.Subject} is requested. To follow it: {CalledAs.Command} standby status");
            }

            return ExitCode.Ok;
        });
    }

    private static bool IsUnfinished(StandbySummary standby) => standby.Request?.Step is StandbyStep.Checking or StandbyStep.Running;

    /// <summary>A request may be done before its command is repeated. The operator would refuse a new one as needless.</summary>
    private static bool HasResult(StandbySummary standby, bool promotes) =>
        standby is { Request.Step: StandbyStep.Done, Ready: not "Unknown", Workloads.Count: > 0 }
        && standby.Workloads.All(one => promotes ? one.Phase == WorkloadPhase.Active : one.Phase == WorkloadPhase.Following);

    /// <summary>The last request, if the same command has made it.</summary>
    private static string? EarlierRequest(Standby standby, StandbyRequest wish) =>
        standby.Status?.Request?.Request is { } text && standby.Metadata.Annotations?.GetValueOrDefault(StandbyRequest.Annotation) == text
        && StandbyRequest.Parse(text) is { } earlier && earlier == wish with { Time = earlier.Time }
            ? text
            : null;

    private static async Task ConfirmAsync(StandbyRequest wish, ClusterConnection cluster, CancellationToken token)
    {
        await Console.Error.WriteLineAsync(wish.Promotes
            ? "A promotion starts the VMs here, and the other cluster can upload no more backups\nof these workloads. "
                + (wish.AsIs ? "The writes after the states above are lost." : "Writes that no backup holds are lost.")
            : "A demotion stops the VMs here. A snapshot keeps the present content of each\n"
                + "volume, which then follows the other cluster.");
        if (Console.IsInputRedirected)
        {
            throw new CommandException(ExitCode.Usage, "nothing was changed. Without a terminal, confirm with --yes");
        }

        string verb = wish.Promotes ? "Promote" : "Demote";
        await Console.Error.WriteAsync(Printable.Of($"{verb} the cluster {cluster.Context ?? cluster.Server}? [y/N] "));

        // Ctrl-C does not end a read of the console.
        string? answer = await Task.Run(Console.ReadLine, token).WaitAsync(token);
        if (answer?.Trim().ToLowerInvariant() is not ("y" or "yes"))
        {
            throw new CommandException(ExitCode.Failed, "nothing was changed");
        }
    }
}
