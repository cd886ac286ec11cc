using System.CommandLine;
using System.Globalization;
using Colo.Chaos;
using Colo.Testing.Local;
using Spectre.Console;

Option<int> rounds = new("--rounds") { DefaultValueFactory = _ => 20, Description = "Maximum number of rounds" };
Option<int?> seed = new("--seed") { Description = "Seed of the fault schedule (default: random)" };
Option<int> first = new("--first-round") { DefaultValueFactory = _ => 0, Description = "Number of the first round" };
Option<int> seconds = new("--seconds") { DefaultValueFactory = _ => 86_400, Description = "Start no round after this time" };
Option<int> replicas = new("--replicas") { DefaultValueFactory = _ => 2, Description = "Number of the volume's copies" };
replicas.AcceptOnlyFromAmong("2", "3");
RootCommand command = new(
    "Injects random faults into agents, operator and API server, and checks every write. Network and disk faults need root.")
{
    rounds, seed, first, seconds, replicas,
};
command.SetAction(async (arguments, token) =>
{
    int seeded = arguments.GetValue(seed) ?? Random.Shared.Next();
    ChaosPlan plan = new(arguments.GetValue(rounds), seeded, arguments.GetValue(first), TimeSpan.FromSeconds(arguments.GetValue(seconds)))
    {
        Replicas = arguments.GetValue(replicas),
    };
    string logs = Path.Combine(
        Built.Repository, "artifacts", "chaos", string.Create(CultureInfo.InvariantCulture, $"{DateTime.UtcNow:HHmmss}-{seeded}"));
    Directory.CreateDirectory(logs);
    void Say(string line)
    {
        string stamped = string.Create(CultureInfo.InvariantCulture, $"{DateTime.UtcNow:HH:mm:ss.f} {line}");
        Console.WriteLine(stamped);
        File.AppendAllText(Path.Combine(logs, "rounds.log"), stamped + "\n");
    }

    Say(string.Create(CultureInfo.InvariantCulture, $"seed {seeded}"));
    Report report;
    try
    {
        report = await new ChaosRun(plan, logs, Say).RunAsync(token);
    }
    catch (OperationCanceledException)
    {
        Say("stopped and cleaned up");
        return 130;
    }

    report.Print(AnsiConsole.Console);
    foreach (string wrong in report.Failures)
    {
        Say("WRONG: " + wrong);
    }

    if (report.Failures.Count == 0)
    {
        Say(report.IsStopped ? "stopped and cleaned up" : "everything held");
        return report.IsStopped ? 130 : 0;
    }

    Say(string.Create(CultureInfo.InvariantCulture, $"FAILED in round {report.Round} of seed {seeded}; logs: {logs}"));
    Say(string.Create(CultureInfo.InvariantCulture, $"again: make chaos SEED={seeded} ROUNDS={report.Round + 1} REPLICAS={plan.Replicas}"));
    return 1;
});

// After Ctrl-C, the cleanup needs far more than the default two seconds.
return await command.Parse(args).InvokeAsync(new InvocationConfiguration { ProcessTerminationTimeout = TimeSpan.FromMinutes(2) });
