using System.Globalization;
using Colo.Chaos.World;
using Colo.Nbd.Client;
using Colo.Testing;

namespace Colo.Chaos.Checks;

/// <summary>
/// The checks that run when all faults are healed, the volume is Protected and no guest writes. Each returns its failures.
/// </summary>
internal sealed class RoundChecks(Testbed testbed, Guests guests)
{
    private const long MaxResidentBytes = 700L << 20;
    private const int MaxDescriptors = 400;

    /// <summary>Writes of a disconnected guest may still be in flight.</summary>
    private static readonly TimeSpan DisksSettle = TimeSpan.FromSeconds(60);

    public static IReadOnlyList<string> Names { get; } =
    [
        "no acknowledged write lost, no torn or foreign slot", "reads show the newest acknowledged write", "one node answers in a term",
        "terms never decrease", "both disks byte-equal", "qemu-img check of the overlays", "memory and descriptors bounded",
        "no process crashed",
    ];

    public int OverlaysChecked { get; private set; }

    public async Task<IReadOnlyList<string>> RunAsync(ObservedStatus record)
    {
        List<string> wrong = [];
        NbdEndpoint primary = NbdEndpoint.Unix(testbed.GuestSocket(record.Primary!));
        await using (NbdClientDevice device = await NbdClient.ConnectAsync(new NbdClientOptions { Endpoint = primary }))
        {
            wrong.AddRange((await guests.Journal.VerifyAsync(device)).Errors.Take(20));
        }

        if (guests.Moves > record.Term)
        {
            wrong.Add(
                string.Create(CultureInfo.InvariantCulture, $"the acknowledging node changed {guests.Moves} times in {record.Term} terms"));
        }

        wrong.AddRange(await DisksAsync(record));
        wrong.AddRange(await OverlaysAsync());
        wrong.AddRange(Processes());
        return wrong;
    }

    private async Task<IEnumerable<string>> DisksAsync(ObservedStatus record)
    {
        long start = System.Diagnostics.Stopwatch.GetTimestamp();
        while (true)
        {
            // The agents' file locks would block qemu-img.
            ToolResult compared = await Tool.RunAsync("cmp", testbed.DiskFile(record.Primary!), testbed.DiskFile(record.Secondary!));
            if (compared.ExitCode == 0)
            {
                return [];
            }

            if (System.Diagnostics.Stopwatch.GetElapsedTime(start) > DisksSettle)
            {
                return [$"the disks of {record.Primary} and {record.Secondary} differ: {compared.Output}{compared.Error}"];
            }

            await Task.Delay(500);
        }
    }

    /// <summary>Checks copies, because the agents' file locks would block qemu-img. Exit status 3 means harmless leaks.</summary>
    private async Task<IEnumerable<string>> OverlaysAsync()
    {
        List<string> wrong = [];
        using TempDirectory copies = new(onTmpfs: true);
        string copy = copies.File("overlay");
        string withoutBacking =
            "json:{\"driver\": \"qcow2\", \"backing\": null, \"file\": {\"driver\": \"file\", \"filename\": \"" + copy + "\"}}";
        foreach (string overlay in Testbed.Nodes.SelectMany(testbed.Overlays).ToList())
        {
            await Tool.RunAsync("cp", "--sparse=always", overlay, copy);
            ToolResult check = await Tool.RunAsync("qemu-img", "check", withoutBacking);

            OverlaysChecked += check.ExitCode is 0 or 3 ? 1 : 0;

            // Agents drop used overlays in the background.
            if (check.ExitCode is not (0 or 3) && File.Exists(overlay))
            {
                wrong.Add($"{overlay}: {check.Output}{check.Error}");
            }
        }

        return wrong;
    }

    private IEnumerable<string> Processes()
    {
        foreach (SupervisedProcess victim in testbed.Agents.Values.Append(testbed.Operator))
        {
            if (victim.Crash is { } crash)
            {
                yield return crash;
                continue;
            }

            (long resident, int descriptors) = victim.Usage();
            if (resident > MaxResidentBytes || descriptors > MaxDescriptors)
            {
                yield return string.Create(
                    CultureInfo.InvariantCulture, $"{victim.Place} holds {resident >> 20} MiB and {descriptors} descriptors");
            }
        }
    }
}
