using System.CommandLine;
using Colo.Stacked;
using Colo.Stacked.Cluster;
using Colo.Stacked.Logs;
using Colo.Stacked.Runs;
using Colo.Testing;
using Colo.Testing.Local;

Option<string> operatorFrom = Checkout("--operator-from", "Built checkout with the operator and the chart");
Option<string> agentsFrom = Checkout("--agents-from", "Built checkout with the agent and its DaemonSet");
Option<double> hold = Number("--hold", 4.0, "Seconds for which a run still watches after the cluster has recovered from a death");
Option<string[]> cases = new("--cases")
{
    DefaultValueFactory = _ => [.. PauseCase.All.Select(c => c.Name)],
    AllowMultipleArgumentsPerToken = true,
    Description = string.Join('\n', PauseCase.All.Select(c => $"{c.Name}: {c.Description}").Prepend("What the dead node held")),
};
cases.AcceptOnlyFromAmong([.. PauseCase.All.Select(c => c.Name)]);
Option<int> runs = Number("--runs", 5, "Runs of each case");
Option<int> count = Number("--count", 30, "Number of deaths");
Option<int?> seed = new("--seed") { Description = "Seed that chooses the nodes (default: random)" };
Option<int> minutes = Number("--minutes", 10, "Duration");
Option<int> loss = Number("--loss", 2, "Percentage of lost packets");
Option<double> delay = Number("--delay", 2.0, "Longest delay of an API server's answer in seconds. The shortest is a quarter of it");

Command pauses = new("pauses", "Kills a node with chosen roles under a writer, and prints the table of pauses.") { cases, runs, hold };
pauses.SetAction((given, _) => RunAsync(given, cluster => new PauseTable(cluster, Seconds(given, hold)).RunAsync(
    [.. PauseCase.All.Where(c => given.GetRequiredValue(cases).Contains(c.Name))], given.GetValue(runs))));

Command deaths = new("deaths", "Kills and boots random nodes under writers on six volumes.") { count, seed, hold };
deaths.SetAction((given, _) => RunAsync(given, cluster => new DeathsRun(cluster, Seconds(given, hold)).RunAsync(
    given.GetValue(count), given.GetValue(seed) ?? Random.Shared.Next())));

Command lossy = new("lossy", "Drops packets and delays the API servers under writers on six volumes.") { minutes, loss, delay };
lossy.SetAction((given, _) => RunAsync(given, cluster => new LossyRun(cluster).RunAsync(
    given.GetValue(minutes), given.GetValue(loss), Seconds(given, delay))));

Command load = new("load", "Runs the benchmark's jobs on volumes with short timeouts, and counts needless failovers.") { minutes };
load.SetAction((given, _) => RunAsync(given, cluster => new LoadRun(cluster).RunAsync(given.GetValue(minutes))));

RootCommand root = new("Runs three nodes that each have an etcd member, an API server and an agent. Needs root.")
{
    operatorFrom, agentsFrom, pauses, deaths, lossy, load,
};
ParseResult parsed = root.Parse(args);
bool needsCluster = parsed.Errors.Count == 0 && parsed.Action == parsed.CommandResult.Command.Action;
return needsCluster && !Sandbox.IsInside ? Sandbox.Run(args) : await parsed.InvokeAsync();

async Task<int> RunAsync(ParseResult given, Func<StackedCluster, Task> run)
{
    // The limit only detects hangs. Three API servers can take long to start on a busy machine.
    Eventually.Bound = TimeSpan.FromMinutes(2);
    RunLog log = new(
        Path.Combine(Built.Repository, "artifacts", "stacked", $"{DateTime.UtcNow:MMdd-HHmmss}-{given.CommandResult.Command.Name}"));
    try
    {
        await Sandbox.PrepareAsync();
        await run(await StackedCluster.StartAsync(
            Path.GetFullPath(given.GetRequiredValue(operatorFrom)), Path.GetFullPath(given.GetRequiredValue(agentsFrom)), log));
    }
    catch (Exception e) when (e is TimeoutException or IOException or InvalidOperationException)
    {
        log.Fail(e.Message);
    }

    log.Print($"{(log.HasFailed ? "FAILED" : "passed")}; logs: {log.Folder}");
    return log.HasFailed ? 1 : 0;
}

static Option<string> Checkout(string name, string description) =>
    new(name) { DefaultValueFactory = _ => Built.Repository, Description = description, Recursive = true };

static Option<T> Number<T>(string name, T standard, string description) =>
    new(name) { DefaultValueFactory = _ => standard, Description = description };

static TimeSpan Seconds(ParseResult given, Option<double> option) => TimeSpan.FromSeconds(given.GetValue(option));
