using System.CommandLine;
using System.Globalization;

namespace Colo.Benchmarks.Growth;

/// <summary>Times what users wait for, with a small input and with one ten times as large.</summary>
internal static class GrowthCommand
{
    private const int Factor = 10;

    private static readonly Dictionary<string, (int Small, Func<JobTimes, int, Task> RunAsync)> Inputs = new(StringComparer.Ordinal)
    {
        ["volumes"] = (10, (times, count) => LocalJobs.RunAsync(times, jobs => jobs.VolumesAsync(count))),
        ["snapshots"] = (6, (times, count) => LocalJobs.RunAsync(times, jobs => jobs.SnapshotsAsync(count))),
        ["backups"] = (10, (times, count) => LocalJobs.RunAsync(times, jobs => jobs.BackupsAsync(count))),
        ["MiB"] = (200, (times, count) => LocalJobs.RunAsync(times, jobs => jobs.DataAsync(count), mebibytes: count)),
        ["vms"] = (2, (times, count) => LocalJobs.RunAsync(times, jobs => jobs.VmsAsync(count))),
        ["cluster-volumes"] = (10, (times, count) => ClusterJobs.RunAsync(times, jobs => jobs.VolumesAsync(count))),
        ["cluster-snapshots"] = (6, (times, count) => ClusterJobs.RunAsync(times, jobs => jobs.SnapshotsAsync(count))),
        ["cluster-backups"] = (10, (times, count) => ClusterJobs.RunAsync(times, jobs => jobs.BackupsAsync(count))),
        ["pod-MiB"] = (200, PodJobs.RunAsync),
    };

    public static Command Create()
    {
        Argument<string[]> inputs = new("input") { DefaultValueFactory = _ => [.. Inputs.Keys] };
        inputs.AcceptOnlyFromAmong([.. Inputs.Keys]);
        Command command = new("growth", "Time commands, manifests and a pod with a small input and a tenfold one (root)") { inputs };
        command.SetAction(async (parsed, _) =>
        {
            foreach (string input in parsed.GetValue(inputs)!)
            {
                (int count, Func<JobTimes, int, Task> runAsync) = Inputs[input];
                (JobTimes few, JobTimes many) = (new(), new());
                await runAsync(few, count);
                await runAsync(many, Factor * count);
                Console.WriteLine($"{input,-34}{count,9}{Factor * count,9}  ratio");
                foreach (((string job, double small), (string, double Seconds) large) in few.All.Zip(many.All))
                {
                    Console.WriteLine(string.Create(
                        CultureInfo.InvariantCulture, $"  {job,-32}{small,7:F2} s{large.Seconds,7:F2} s{large.Seconds / small,7:F1}"));
                }
            }
        });
        return command;
    }
}
