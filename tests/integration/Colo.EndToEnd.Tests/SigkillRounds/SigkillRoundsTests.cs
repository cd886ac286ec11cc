using System.Globalization;
using Colo.Cli.Installation.Local;
using Colo.Contracts;
using Colo.Testing;
using Colo.Testing.Local;

namespace Colo.EndToEnd.Tests.SigkillRounds;

/// <summary>SIGKILL of either agent at random moments under load, many rounds. `make chaos ROUNDS=N` runs more of them.</summary>
public sealed class SigkillRoundsTests : IDisposable
{
    private const long DiskBytes = 32 << 20;
    private const int RoundsBetweenComparisons = 3;

    /// <summary>Smaller than the 4 KiB grain of copy-before-write, so that requests begin and end within grains.</summary>
    private const int SlotBytes = 512;

    private readonly TempDirectory directory = new(onTmpfs: true);
    private readonly SigkillReport report = new();
    private readonly KillKind[] firstTurns = Enum.GetValues<KillKind>();
    private readonly int seed = Number("COLO_SEED") ?? Random.Shared.Next(1_000_000);

    [Fact, Trait("Run", "faults"), Trait("Sample", "ci")]
    public async Task Nothing_acknowledged_is_lost_and_images_are_clean_after_random_kills()
    {
        // The resync is throttled so that kills hit it. Frequent checkpoints keep replacing the buffers.
        await using ColoLocal colo = await ColoLocal.UpAsync(
            directory.File("colo"),
            DiskBytes,
            """
              checkpoint: {interval: 500ms}
              failover: {policy: Automatic, recoveryPoint: LatestWrite, heartbeatTimeout: 1s}
              resync: {maxBytesPerSecond: 33554432}
            """);
        TwoNodes nodes = new(new LocalLayout(directory.File("colo/local")));
        WriteJournal journal = new((int)(DiskBytes / SlotBytes), (ulong)seed, SlotBytes);
        await using GuestWriter writer = GuestWriter.Start(
            colo.GuestUri,
            new() { Workers = 8, MaxSlotsPerWrite = 32, FuaRate = 1.0 / 16, Seed = seed, WaitTimeout = TimeSpan.FromSeconds(90) },
            journal);
        KillKind kind = default;
        try
        {
            await nodes.UntilProtectedAsync();
            Random random = new(seed);
            int rounds = Number("COLO_KILL_ROUNDS") ?? firstTurns.Length;
            while (report.Rounds < rounds)
            {
                kind = NextKind(random);
                await new KillRound(nodes, writer, report, random).RunAsync(kind, () => VerifyAsync(colo, writer));
                report.Rounds++;
                if (report.Rounds % RoundsBetweenComparisons == 0)
                {
                    await CompareAsync(colo, nodes, writer);
                }
            }

            await CompareAsync(colo, nodes, writer);
            report.Resyncs = nodes.Resyncs();
            report.Resyncs.Count(resync => resync.Mode == "Full").ShouldBe(1, "only the first resync copies everything");
            report.Resyncs.Count(resync => resync.Mode == "Bitmap").ShouldBeGreaterThan(0);
        }
        catch (Exception e)
        {
            string logs = Path.Combine(Path.GetTempPath(), string.Create(CultureInfo.InvariantCulture, $"colo-sigkill-{seed}"));
            nodes.SaveLogs(logs);
            throw new InvalidOperationException($"COLO_SEED={seed}, round {report.Rounds + 1} ({kind}); logs in {logs}: {e.Message}", e);
        }
        finally
        {
            Console.WriteLine(report.ToText(seed, writer.Acknowledged, nodes.Record.Term));
        }
    }

    public void Dispose() => directory.Dispose();

    /// <summary>Returns each kind once in random order, then random kinds.</summary>
    private KillKind NextKind(Random random)
    {
        if (report.Rounds == 0)
        {
            random.Shuffle(firstTurns);
        }

        return report.Rounds < firstTurns.Length ? firstTurns[report.Rounds] : firstTurns[random.Next(firstTurns.Length)];
    }

    /// <summary>Reads the whole disk with an independent client.</summary>
    private async Task<int> VerifyAsync(ColoLocal colo, GuestWriter writer)
    {
        await writer.PauseAsync();
        string copy = directory.File("copy.raw");
        (await Tool.RunAsync("nbdcopy", colo.GuestUri, copy)).EnsureSuccess();
        int slots = writer.Journal.Verify(await File.ReadAllBytesAsync(copy), pin: true).EnsureSuccess();
        writer.Resume();
        return slots;
    }

    private async Task CompareAsync(ColoLocal colo, TwoNodes nodes, GuestWriter writer)
    {
        await writer.PauseAsync();
        await nodes.UntilProtectedAsync();
        VolumeRecord record = nodes.Record;
        ToolResult compare = await Tool.RunAsync(
            "qemu-img", "compare", "--image-opts", Unlocked(nodes.Disk(record.Primary)), Unlocked(nodes.Disk(record.Secondary)));
        compare.EnsureSuccess().ShouldContain("identical");

        // Nothing else reads the secondary through its checksums.
        await Eventually.TrueAsync(() => TryVerifyCopiesAsync(colo), "the automatic verify has ended");
        nodes.Alarms().ShouldBeEmpty();
        report.Comparisons++;
        writer.Resume();
    }

    /// <summary>False while a verify runs that the control plane has started by itself.</summary>
    private static async Task<bool> TryVerifyCopiesAsync(ColoLocal colo)
    {
        try
        {
            await colo.CtlAsync("verify");
            return true;
        }
        catch (InvalidOperationException e) when (e.Message.Contains("another verify has been running", StringComparison.Ordinal))
        {
            return false;
        }
    }

    private static string Unlocked(string path) => $"driver=raw,file.driver=file,file.locking=off,file.filename={path}";

    private static int? Number(string variable) =>
        Environment.GetEnvironmentVariable(variable) is { Length: > 0 } text ? int.Parse(text, CultureInfo.InvariantCulture) : null;
}
