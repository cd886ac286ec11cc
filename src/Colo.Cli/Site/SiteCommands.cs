using System.CommandLine;
using System.Diagnostics;
using Colo.Cli.Installation;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Output;
using Colo.Contracts;
using Colo.Kubernetes;
using k8s.Models;

namespace Colo.Cli.Site;

internal static class SiteCommands
{
    /// <summary>The operator needs some seconds to notice the request, and to report the result.</summary>
    private static readonly Duration ShortestDeadline = Duration.FromSeconds(10);

    /// <summary>A request that hangs must leave time for another one.</summary>
    private static readonly TimeSpan ReadTimeout = TimeSpan.FromSeconds(10);

    private static readonly Option<Duration> Deadline = DurationOption(
        "--deadline", "Time within which all VMs must be off, such as 5m", ShortestDeadline, byDefault: null);

    private static readonly Option<Duration> ResumeAfter = DurationOption(
        "--resume-after", "Start the site this long after the deadline if the power has not failed", Duration.FromSeconds(1),
        TimeSpan.FromMinutes(30));

    private static readonly Option<Duration> WaitForNodes = DurationOption(
        "--wait-for-nodes", "When the power returns, start without a missing node after this time", Duration.FromSeconds(0),
        TimeSpan.FromMinutes(5));

    public static Command Create()
    {
        Command shutdown = new("shutdown", "Stop all VMs in order before a loss of power. They boot again when the power returns")
        {
            Deadline, ResumeAfter, WaitForNodes, WaitOptions.Wait,
        };
        shutdown.SetAction(ShutDownAsync);
        Command start = new("start", "End a shutdown that was called off");
        return new("site", "Shut the whole site down for a loss of power, or start it")
        {
            shutdown.OnCluster(), Mode.ClusterReading(start, StartAsync), NodeClient.OperatorNamespace,
        };
    }

    private static async Task<int> ShutDownAsync(ParseResult parsed, CancellationToken token)
    {
        long begun = Stopwatch.GetTimestamp();
        Duration deadline = parsed.GetValue(Deadline);
        using ClusterConnection cluster = parsed.Connect(parsed.GivenTimeout() ?? ReadTimeout);
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(token);
        limit.CancelAfter(deadline.Value);
        ShutdownProgress? progress = null;
        try
        {
            string? space = parsed.GetValue(NodeClient.OperatorNamespace);
            SiteClient site = await RetryAsync(() => SiteClient.OpenAsync(cluster, space, limit.Token));
            Dictionary<string, string> bootIds = await RetryAsync(() => site.ReadBootIdsAsync(limit.Token));
            Resource<V1Lease> lease = await RetryAsync(() => site.CreateAsync(
                new(TimeLeft(), parsed.GetValue(ResumeAfter), parsed.GetValue(WaitForNodes), bootIds) { Offline = site.OfflineNodes },
                limit.Token));
            Console.WriteLine($"The site shuts down within {deadline}. To call that off: {CalledAs.Command} site start");
            if (!parsed.GetValue(WaitOptions.Wait))
            {
                return ExitCode.Ok;
            }

            progress = new(cluster, site, lease);
            while (!await RetryAsync(() => progress.PollAsync(limit.Token)))
            {
                await Task.Delay(ShutdownProgress.PollInterval, limit.Token);
            }
        }
        catch (Exception e) when (e is OperationCanceledException or CommandException && limit.IsCancellationRequested)
        {
            if (progress is null)
            {
                throw new CommandException(
                    token.IsCancellationRequested ? ExitCode.Failed : ExitCode.NotRunning, "the cluster has not confirmed the shutdown");
            }

            if (token.IsCancellationRequested)
            {
                throw new CommandException(ExitCode.Failed, "interrupted. The shutdown continues");
            }
        }

        return progress.Conclude(parsed.GetValue(ResumeAfter));

        Duration TimeLeft() =>
            Duration.FromSeconds(Math.Max(1, Math.Round((deadline.Value - Stopwatch.GetElapsedTime(begun)).TotalSeconds)));

        // An API server may be among the first machines to lose power, and another one may answer.
        async Task<T> RetryAsync<T>(Func<Task<T>> call)
        {
            for (string? shown = null; ; await Task.Delay(ShutdownProgress.PollInterval, limit.Token))
            {
                try
                {
                    return await call();
                }
                catch (CommandException e) when (!limit.IsCancellationRequested && e.InnerException
                    is ApiException { Kind: ApiErrorKind.Unreachable or ApiErrorKind.Unavailable or ApiErrorKind.TooManyRequests })
                {
                    if (e.Message != shown)
                    {
                        await Console.Error.WriteLineAsync($"{CalledAs.Command}: retrying, because {Printable.Of(shown = e.Message)}");
                    }
                }
            }
        }
    }

    private static async Task<int> StartAsync(ClusterConnection cluster, ParseResult parsed, CancellationToken token)
    {
        SiteClient site = await SiteClient.OpenAsync(cluster, parsed.GetValue(NodeClient.OperatorNamespace), token);
        IReadOnlyList<Resource<V1Lease>> shutdowns = await site.ListAsync(token);
        foreach (Resource<V1Lease> shutdown in shutdowns)
        {
            await site.DeleteAsync(shutdown, token);
        }

        Console.WriteLine(shutdowns.Count == 0
            ? "The site is not shut down"
            : $"The site starts. The VMs boot in their order. To follow that: {CalledAs.Command} vm status -A");
        return ExitCode.Ok;
    }

    /// <param name="byDefault">Null: the option is required.</param>
    private static Option<Duration> DurationOption(string name, string description, Duration least, TimeSpan? byDefault) => new(name)
    {
        Description = description,
        HelpName = "TIME",
        Required = byDefault is null,
        DefaultValueFactory = byDefault is { } value ? _ => new Duration(value) : null,
        CustomParser = result =>
        {
            string text = result.Tokens.Count == 1 ? result.Tokens[0].Value : "";
            if (!Duration.TryParse(text, out Duration duration))
            {
                result.AddError($"{name}: '{text}' is not a duration: {Duration.Allowed}");
            }
            else if (duration < least || duration > SiteShutdown.Longest)
            {
                result.AddError($"{name}: {text} is not between {least} and {SiteShutdown.Longest}");
            }

            return duration;
        },
    };
}
