using System.CommandLine;
using System.Diagnostics;
using System.Text.Json.Nodes;
using Colo.Cli.Commands;
using Colo.Cli.Site;
using Colo.Cli.Status;
using Colo.Kubernetes;
using Spectre.Console;

namespace Colo.Cli.Cluster;

internal enum ClusterOutput
{
    Text,
    Wide,
    Json,
    Yaml,
}

internal static class ClusterStatusCommand
{
    /// <summary>The displayed ages change even without a watch event.</summary>
    private static readonly TimeSpan Redraw = TimeSpan.FromSeconds(1);

    /// <summary>Claims and pods are not watched, because large clusters have many.</summary>
    private static readonly TimeSpan ReadClaimsEvery = TimeSpan.FromSeconds(15);

    private static readonly TimeSpan CheckOperatorEvery = TimeSpan.FromSeconds(15);

    public static Command Create()
    {
        Argument<string?> volume = new("volume")
        {
            Description = "Show the details of this volume or claim (default: list all volumes)",
            Arity = ArgumentArity.ZeroOrOne,
            HelpName = "volume",
            CompletionSources = { VolumeNames.Complete },
        };
        Option<ClusterOutput?> output = CommonOptions.Choice<ClusterOutput>(
            "Output format (default: text)", "--output", "-o");
        Option<bool> watch = new("--watch", "-w") { Description = "Show it again whenever it changes, until Ctrl-C" };
        Command command = new("status", "Show the volumes: phase, replicas, checkpoint, buffer, errors, resync, endpoints, events")
        {
            volume, output, watch, ClusterOptions.AllNamespaces,
        };
        command.SetAction(async (parsed, token) =>
        {
            using ClusterConnection cluster = parsed.Connect(parsed.TimeoutOfReading());
            StatusQuery query = new(
                new VolumeClient(cluster), parsed.GetValue(volume), parsed.GetValue(ClusterOptions.AllNamespaces),
                parsed.GetValue(output) ?? ClusterOutput.Text);
            return parsed.GetValue(watch) ? await WatchAsync(query, token) : await ShowAsync(query, token);
        });
        return command.OnCluster();
    }

    private static async Task<int> ShowAsync(StatusQuery query, CancellationToken token)
    {
        IReadOnlyList<ClusterVolume> volumes = await query.ReadAsync(token);
        if (query.Output is ClusterOutput.Json or ClusterOutput.Yaml)
        {
            Console.Write(query.Document(volumes));
        }
        else if (volumes.Count == 0)
        {
            Console.Error.WriteLine(
                query.AllNamespaces
                    ? "no volumes"
                    : $"no volumes in namespace '{query.Client.Cluster.Namespace}' (-A shows all namespaces)");
            if (!query.Claims.AreKnown)
            {
                Console.Error.WriteLine(Claims.NoAccess);
            }
        }
        else
        {
            string? warning = await WarningAsync(query.Client.Cluster, volumes, token);
            query.Render(Terminal.Output, volumes, await query.EventsAsync(volumes, token), warning);

            // These warnings can be permanent, so they stay out of the table that scripts read.
            Console.Error.Write(query.WarningsOfList(volumes));
        }

        return ExitCode.Ok;
    }

    private static async Task<int> WatchAsync(StatusQuery query, CancellationToken token)
    {
        // Report errors before switching screens. Later outages are retried.
        IReadOnlyList<ClusterVolume> first = await query.ReadAsync(token);
        ClusterVolume? one = query.Name is null ? null : first[0];
        Informer<JsonObject> informer = query.Client.Follow(one?.Namespace ?? (query.ReadsAllNamespaces ? null : query.Scope), one?.Name);
        using SemaphoreSlim changed = new(1);
        informer.Changed += _ => changed.Release();
        using CancellationTokenSource end = CancellationTokenSource.CreateLinkedTokenSource(token);
        Task following = informer.RunAsync(end.Token);
        try
        {
            await DrawUntilCancelledAsync(query, first, informer, changed, token);
            return ExitCode.Ok;
        }
        finally
        {
            await end.CancelAsync();
            await following.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    private static async Task DrawUntilCancelledAsync(
        StatusQuery query, IReadOnlyList<ClusterVolume> volumes, Informer<JsonObject> informer, SemaphoreSlim changed,
        CancellationToken token)
    {
        bool forPeople = query.Output is ClusterOutput.Text or ClusterOutput.Wide;
        using LiveScreen? screen = forPeople ? new LiveScreen() : null;
        bool drawAges = forPeople && Terminal.IsTerminal;
        IReadOnlyList<ClusterEvent>? events = null;
        string? operatorWarning = null;
        long checkedAt = 0, claimsReadAt = Stopwatch.GetTimestamp();
        try
        {
            for (bool isNew = true; ;)
            {
                if (isNew)
                {
                    events = forPeople ? await query.EventsAsync(volumes, token) : [];
                }

                if (forPeople && (isNew || Stopwatch.GetElapsedTime(checkedAt) > CheckOperatorEvery))
                {
                    operatorWarning = await WarningAsync(query.Client.Cluster, volumes, token);
                    checkedAt = Stopwatch.GetTimestamp();
                }

                if (screen is null && isNew)
                {
                    Console.Write((query.Output == ClusterOutput.Yaml ? "---\n" : "") + query.Document(volumes));
                }
                else if (screen is not null && (isNew || drawAges))
                {
                    string? warning = SilenceOf(informer) ?? operatorWarning;
                    screen.Show(console =>
                    {
                        query.Render(console, volumes, events, warning);
                        console.Write(new Text(query.WarningsOfList(volumes), new Style(Color.Yellow)));
                    });
                }

                await changed.WaitAsync(drawAges || !informer.Synced.IsCompleted ? Redraw : ReadClaimsEvery, token);
                while (changed.Wait(0, token))
                {
                    // Draw one frame for a burst of changes.
                }

                IReadOnlyList<ClusterVolume> all = informer.Synced.IsCompletedSuccessfully ? VolumeClient.Sorted(informer.List()) : volumes;
                if (Stopwatch.GetElapsedTime(claimsReadAt) >= ReadClaimsEvery)
                {
                    await query.ReadClaimsAsync(all, token);
                    claimsReadAt = Stopwatch.GetTimestamp();
                }

                ClusterVolume[] shown = [.. all.Where(query.Shows)];
                isNew = !shown.Select(v => v.ResourceVersion).SequenceEqual(volumes.Select(v => v.ResourceVersion), StringComparer.Ordinal);
                volumes = shown;
            }
        }
        catch (OperationCanceledException)
        {
            // Ctrl-C is the normal exit.
        }
    }

    /// <summary>An idle watch still receives a bookmark every minute.</summary>
    private static string? SilenceOf(Informer<JsonObject> informer) => informer.SilentFor is { TotalSeconds: > 90 } silent
        ? $"the cluster has not answered for {Age.Span(silent)}. This status may be outdated"
        : null;

    private static async Task<string?> WarningAsync(
        ClusterConnection cluster, IEnumerable<ClusterVolume> volumes, CancellationToken token) =>
        await OperatorLease.WarningAsync(cluster, volumes, token)
        ?? (await SiteClient.IsShutDownAsync(cluster, token) ? SiteClient.Notice : null);
}
