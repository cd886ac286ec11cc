using System.CommandLine;
using System.Text;
using Colo.Cli.Installation;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Output;
using Colo.Contracts;
using Colo.Kubernetes;
using k8s.Models;

namespace Colo.Cli.Standbys;

internal static class DrillCommand
{
    private static readonly Argument<string?> Name = StandbyClient.NameArgument();

    private static readonly Option<string[]> Workloads = new("--workload")
    {
        Description = "Only this VM or claim. May be repeated",
        HelpName = "NAMESPACE/vm|pvc/NAME",
    };

    private static readonly Option<bool> ReadData = new("--read-data") { Description = "Download and check all data of the backups" };

    private static readonly Option<string?> SaveScreen = new("--save-screen")
    {
        Description = "Start no drill. Save the screen from a VM's last one as a PNG, and print its console",
        HelpName = "FILE",
    };

    public static Command Create() => Mode.ClusterRequest(
        new("drill", "Boot an isolated clone of each VM, check each claim's filesystem, and check their backups")
        {
            Name, Workloads, ReadData, SaveScreen, WaitOptions.Wait,
        },
        async (cluster, parsed, token) =>
        {
            Standby standby = await new StandbyClient(cluster).FindAsync(parsed.GetValue(Name), NodeClient.NamespaceOf(parsed), token);
            string[] workloads = [.. (parsed.GetValue(Workloads) ?? []).Distinct(StringComparer.Ordinal)];
            return parsed.GetValue(SaveScreen) is { } file
                ? await SaveScreenAsync(cluster, standby, workloads, file, token)
                : await RunAsync(cluster, standby, new(parsed.GetValue(ReadData), workloads), parsed, token);
        });

    private static async Task<int> RunAsync(
        ClusterConnection cluster, Standby standby, DrillRequest request, ParseResult parsed, CancellationToken token)
    {
        List<string> awaited = Select(standby, request);
        StandbyClient client = new(cluster);
        string text = request.Format(DateTimeOffset.UtcNow);
        await client.AnnotateAsync(standby, DrillRequest.Annotation, text, token);
        if (!parsed.GetValue(WaitOptions.Wait))
        {
            Console.WriteLine($"The drill is requested. To see its results: {CalledAs.Command} standby status");
            return ExitCode.Ok;
        }

        Standby? accepted = await cluster.UntilAsync(
            async () => await client.ReadAgainAsync(standby, token) is var now && now.Status?.Drill?.Request == text ? now
                : now.Metadata.Annotations?.GetValueOrDefault(DrillRequest.Annotation) == text ? null
                : throw new CommandException(ExitCode.Failed, "another request has replaced this one. Run the command again"),
            parsed.TimeoutOfRequest(), token);
        if (accepted is null)
        {
            throw new CommandException(ExitCode.TimedOut, $"the operator has not accepted the request. Run: {CalledAs.Command} doctor");
        }

        // A drill that had ended when the request was accepted does not answer it.
        DrillStatus before = accepted.Status!.Drill!;
        HashSet<DrillResult> former =
        [
            .. standby.Status!.Drill?.Results ?? [],
            .. before.Results.Where(result => before.Requested.Any(open => open.Workload == result.Workload)),
        ];
        (int total, int passed, string? shown) = (awaited.Count, 0, null);
        _ = await cluster.UntilAsync(LookAsync, parsed.GivenTimeout() ?? TimeSpan.MaxValue, token)
            ?? throw new CommandException(ExitCode.TimedOut, $"the drill continues. To see its results: {CalledAs.Command} standby status");
        Console.WriteLine($"{passed} of {total} passed.");
        return passed == total ? ExitCode.Ok : ExitCode.Failed;

        async Task<DrillStatus?> LookAsync()
        {
            DrillStatus drill = (await client.ReadAgainAsync(standby, token)).Status?.Drill ?? before;
            foreach (string ended in awaited.Except(drill.Requested.Select(open => open.Workload), StringComparer.Ordinal).ToList())
            {
                DrillResult? result = drill.Results.FirstOrDefault(one => one.Workload == ended && !former.Contains(one));
                Print(ended, result);
                awaited.Remove(ended);
                passed += result is { Reason: null } ? 1 : 0;
            }

            string? progress = drill.Running is { Message.Length: > 0 } run ? $"{run.Workload}: {run.Message}" : drill.Message;
            if (awaited.Count > 0 && progress is not null && progress != shown)
            {
                await Console.Error.WriteLineAsync(Printable.Of(shown = progress));
            }

            return awaited.Count == 0 ? drill : null;
        }
    }

    /// <summary>The workloads to report on. One that is copied or blocked counts as a failure.</summary>
    private static List<string> Select(Standby standby, DrillRequest request)
    {
        IReadOnlyList<StandbyWorkload> all = standby.Status?.Workloads ?? [];
        foreach (string id in request.Workloads)
        {
            string? refusal = all.FirstOrDefault(workload => workload.Id == id) switch
            {
                null => "is not among the Standby's workloads. Name one as NAMESPACE/vm/NAME or NAMESPACE/pvc/NAME",
                { Phase: not WorkloadPhase.Following and var phase } => $"is {phase}, and only a workload that is Following has a drill",
                _ => standby.Spec.Drill.Covers(id) ? null : "is in spec.drill.exclude",
            };
            if (refusal is not null)
            {
                throw new CommandException(ExitCode.Usage, $"{Printable.Of(id)} {refusal}");
            }
        }

        StandbyWorkload[] selected = [.. all.Where(workload => request.Selects(workload.Id) && standby.Spec.Drill.Covers(workload.Id))];
        return selected.Any(workload => workload.Phase == WorkloadPhase.Following)
            ? [.. selected.Where(one => one.Phase is WorkloadPhase.Following or WorkloadPhase.Copying or WorkloadPhase.Blocked)
                .Select(one => one.Id)]
            : throw new CommandException(ExitCode.Failed, $"no workload is ready for a drill. Run: {CalledAs.Command} standby status");
    }

    private static void Print(string workload, DrillResult? result)
    {
        Console.WriteLine(Printable.Of(result switch
        {
            null => $"SKIPPED  {workload}: It is not in the phase Following.",
            { Reason: null } => $"passed   {workload}: {result.Message}",
            _ => $"FAILED   {workload} ({result.Reason}): {result.Message}",
        }));
        if (result is { Reason: not null, Screen: not null })
        {
            Console.WriteLine(Printable.Of($"         {CalledAs.Command} standby drill --workload {workload} --save-screen screen.png"));
        }
    }

    private static async Task<int> SaveScreenAsync(
        ClusterConnection cluster, Standby standby, string[] workloads, string file, CancellationToken token)
    {
        if (workloads is not [var workload])
        {
            throw new CommandException(ExitCode.Usage, "--save-screen needs one --workload, such as shop/vm/db");
        }

        ResourceClient<V1Secret> secrets = cluster.Of(new ResourceType<V1Secret>("", "v1", "secrets"));
        string? name = standby.Status?.Drill?.Results.FirstOrDefault(one => one.Workload == workload)?.Screen;
        Resource<V1Secret>? secret = name is null ? null
            : await ClusterFault.ExplainedAsync(cluster, () => secrets.FindAsync(new(standby.Metadata.Namespace, name), token));
        if (secret?.Value.Data is not { } saved)
        {
            throw new CommandException(
                ExitCode.Failed, $"no drill of {Printable.Of(workload)} has saved a screen. Only a VM that ran has one");
        }

        if (saved.TryGetValue(DrillMarks.ConsoleKey, out byte[]? console) && console is { Length: > 0 })
        {
            Console.WriteLine(Printable.Of(Encoding.UTF8.GetString(console).ReplaceLineEndings("\n")));
        }

        if (!saved.TryGetValue(DrillMarks.ScreenKey, out byte[]? screen) || screen is not { Length: > 0 })
        {
            throw new CommandException(ExitCode.Failed, "only the console was saved. A VM of hardware version 1 has no screen");
        }

        try
        {
            await File.WriteAllBytesAsync(file, screen, token);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or ArgumentException)
        {
            throw new CommandException(ExitCode.Failed, $"'{file}' cannot be written: {e.Message}", e);
        }

        await Console.Error.WriteLineAsync($"The screen is in {file}.");
        return ExitCode.Ok;
    }
}
