using System.Diagnostics;
using System.Globalization;
using Colo.Blocks;
using Colo.Chaos.World;
using Colo.Nbd.Client;
using Colo.Testing;
using Colo.Testing.Disks;

namespace Colo.Chaos.Checks;

/// <param name="Wrong">Failures that no recovery can explain.</param>
/// <param name="Unsettled">Failures only if they last. A failover, a write in flight or a new overlay causes them for a moment.</param>
internal sealed record RoundFindings(List<string> Wrong, List<string> Unsettled);

/// <summary>The checks that run when all faults are healed, the volume is Protected and no guest writes.</summary>
internal sealed class RoundChecks(Testbed testbed, Guests guests)
{
    private const long MaxResidentBytes = 700L << 20;
    private const int MaxDescriptors = 400;

    /// <summary>A read waits for a failover. Without a limit, a primary that hangs would stop the run without a report.</summary>
    private static readonly TimeSpan ReadTimeout = TimeSpan.FromSeconds(60);

    /// <summary>The operator rejects the request if another verify runs, or if a failover has begun.</summary>
    private static readonly TimeSpan VerifyTimeout = TimeSpan.FromSeconds(15);

    public static IReadOnlyList<string> Names { get; } =
    [
        "no acknowledged write lost, no torn or foreign slot", "reads show the newest acknowledged write", "one node answers in a term",
        "terms never decrease", "all disks byte-equal", "qemu-img check of the overlays", "memory and descriptors bounded",
        "no process crashed", "no false alarm of the checksums",
    ];

    public int OverlaysChecked { get; private set; }

    public async Task<RoundFindings> RunAsync(ObservedStatus record)
    {
        RoundFindings found = new([.. Processes()], []);
        await CheckWritesAsync(record, found);
        if (guests.Moves > record.Term)
        {
            found.Wrong.Add(
                string.Create(CultureInfo.InvariantCulture, $"the acknowledging node changed {guests.Moves} times in {record.Term} terms"));
        }

        // The agents' file locks would block qemu-img.
        foreach (string secondary in record.Secondaries)
        {
            ToolResult compared = await Tool.RunAsync("cmp", testbed.DiskFile(record.Primary!), testbed.DiskFile(secondary));
            if (compared.ExitCode != 0)
            {
                found.Unsettled.Add($"the disks of {record.Primary} and {secondary} differ: {compared.Output}{compared.Error}");
            }
        }

        found.Unsettled.AddRange(await OverlaysAsync());

        // A verify would repair a difference, so it comes last. Nothing else reads the secondary through its checksums.
        if (found is { Wrong: [], Unsettled: [] } && !await TryVerifyAsync())
        {
            found.Unsettled.Add("no verify has completed");
        }

        // No fault changes a block silently. The count of repairs would include the blocks that a failing disk could not read.
        found.Wrong.AddRange(testbed.Agents.Values.SelectMany(agent => agent.Log.Split('\n')
            .Where(line => line.Contains(SilentDamage.Alarm, StringComparison.Ordinal)).Take(5).Select(line => $"{agent.Place}: {line}")));
        return found;
    }

    private async Task<bool> TryVerifyAsync()
    {
        string id = Guid.NewGuid().ToString("N");
        await testbed.RequestAsync("verify", id);
        for (long start = Stopwatch.GetTimestamp(); Stopwatch.GetElapsedTime(start) < VerifyTimeout; await Task.Delay(100))
        {
            if ((await testbed.ReadAsync())?["status"]?["verify"] is { } verify && (string?)verify["id"] == id
                && (string?)verify["state"] is not "Running" and var state)
            {
                return state == "Completed";
            }
        }

        return false;
    }

    private async Task CheckWritesAsync(ObservedStatus record, RoundFindings found)
    {
        NbdEndpoint primary = NbdEndpoint.Unix(testbed.GuestSocket(record.Primary!));
        NbdClientOptions options = new() { Endpoint = primary, RequestTimeout = ReadTimeout };
        byte[] disk = new byte[guests.Journal.LengthBytes];
        try
        {
            await using NbdClientDevice device = await NbdClient.ConnectAsync(options);
            if (await device.ReadAsync(0, disk) is not BlockStatus.Ok and var status)
            {
                found.Unsettled.Add($"the disk cannot be read on {record.Primary}: {status}");
                return;
            }
        }
        catch (NbdClientException e)
        {
            found.Unsettled.Add(e.Message);
            return;
        }

        found.Wrong.AddRange(guests.Journal.Verify(disk).Errors.Take(20));
    }

    /// <summary>Checks copies, because the agents' file locks would block qemu-img. Exit status 3 means harmless leaks.</summary>
    private async Task<IEnumerable<string>> OverlaysAsync()
    {
        List<string> wrong = [];
        using TempDirectory copies = new(onTmpfs: true);
        string copy = copies.File("overlay");
        string withoutBacking =
            "json:{\"driver\": \"qcow2\", \"backing\": null, \"file\": {\"driver\": \"file\", \"filename\": \"" + copy + "\"}}";
        List<string> overlays;
        try
        {
            overlays = [.. Testbed.Nodes.SelectMany(testbed.Overlays)];
        }
        catch (DirectoryNotFoundException e)
        {
            // An agent has removed a replica's directory meanwhile.
            return [e.Message];
        }

        foreach (string overlay in overlays)
        {
            ToolResult copied = await Tool.RunAsync("cp", "--sparse=always", overlay, copy);
            ToolResult check = copied.ExitCode == 0 ? await Tool.RunAsync("qemu-img", "check", withoutBacking) : copied;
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
