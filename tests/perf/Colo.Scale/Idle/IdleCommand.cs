using System.CommandLine;
using System.Globalization;
using Spectre.Console;

namespace Colo.Scale.Idle;

internal static class IdleCommand
{
    /// <summary>The goals apply to this number of volumes.</summary>
    private const int DefaultVolumes = 100;

    public static Command Create()
    {
        Option<int> volumes = Positive("--volumes", DefaultVolumes, "volumes of 32 GiB", most: 250);
        Option<int> rest = Positive("--rest", 30, "seconds to watch the idle agents", most: 86_400);
        Option<bool> guests = new("--guests") { Description = "keep an NBD client connected to each volume, after one write" };
        Option<bool> writers = new("--writers") { Description = "a client of each volume on the surviving node writes during the failover" };
        Command command = new("idle", "What idle volumes cost two real agents with TLS, and how fast they fail over. Needs root.")
        {
            volumes, rest, guests, writers,
        };
        command.SetAction(async (arguments, token) =>
        {
            if (!Environment.IsPrivilegedProcess)
            {
                await Console.Error.WriteLineAsync("idle: needs root, to mount the pools");
                return 1;
            }

            IdlePlan plan = new(arguments.GetValue(volumes), TimeSpan.FromSeconds(arguments.GetValue(rest)), arguments.GetValue(guests))
            {
                HasWriters = arguments.GetValue(writers),
            };
            Print(plan, await new IdleRun(plan, line => Console.WriteLine($"{DateTime.UtcNow:HH:mm:ss} {line}")).RunAsync(token));
            return 0;
        });
        return command;
    }

    private static Option<int> Positive(string name, int defaultValue, string description, int most)
    {
        Option<int> option = new(name) { DefaultValueFactory = _ => defaultValue, Description = description };
        option.Validators.Add(result =>
        {
            if (result.Tokens is [var text] && int.TryParse(text.Value, CultureInfo.InvariantCulture, out int n) && (n < 1 || n > most))
            {
                result.AddError($"{name}: a number from 1 to {most}, not {n}");
            }
        });
        return option;
    }

    private static void Print(IdlePlan plan, IdleResult result)
    {
        Table table = new Table().Title($"{plan.Volumes} idle volumes").AddColumns("measured", "value", $"goal for {DefaultVolumes}");
        Row("CPU of the primaries' agent", result.Primary.CpuPercent, 5, "% of a core");
        Row("CPU of the secondaries' agent", result.Secondary.CpuPercent, 5, "% of a core");
        Row("memory for a primary", result.Primary.MebibytesPerVolume, 1, "MiB");
        Row("memory for a secondary", result.Secondary.MebibytesPerVolume, 1, "MiB");
        Row("all Protected after", result.Creation.TotalSeconds, 60, "s");
        Row("all failed over after", result.Failover.TotalSeconds, 10, "s");
        table.AddRow(
            "floor: record writes alone", string.Create(CultureInfo.InvariantCulture, $"{result.RecordWrites.TotalSeconds:0.00} s"), "");
        AnsiConsole.Write(table);

        void Row(string what, double value, int goal, string unit) => table.AddRow(
            what,
            string.Create(CultureInfo.InvariantCulture, $"{value:0.00} {unit}"),
            plan.Volumes != DefaultVolumes ? $"{goal}" : $"{goal}: {(value <= goal ? "met" : "missed")}");
    }
}
