using System.CommandLine;
using System.Diagnostics;
using System.Security.Cryptography;
using Colo.Backup.Tests;
using Colo.Benchmarks.Stacks;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Nbd.Client;
using Colo.Testing;
using Colo.Testing.Local;
using Microsoft.Win32.SafeHandles;

namespace Colo.Benchmarks.Experiments;

/// <summary>Compares colo-backup with restic on the same disk, in a directory or in a distant bucket. Also measures its memory.</summary>
internal static class BackupSpeed
{
    private const int MiB = 1 << 20;
    private const int MaxMemoryMiB = 512;

    private static readonly TimeSpan Longest = TimeSpan.FromHours(2);

    public static Command Create()
    {
        Option<double> size =
            new("--gib") { Description = "size of the disk. The run needs 2.3 times the space", DefaultValueFactory = _ => 32 };
        Option<int?> latency = new("--s3-latency-ms") { Description = "use SeaweedFS over TLS with this round-trip time, not a directory" };
        Option<int> large =
            new("--memory-gib") { Description = "size of the disk for the peak memory. 0 skips it", DefaultValueFactory = _ => 1024 };
        Command command = new("backup", "Time a full backup, an incremental one and a restore against restic") { size, latency, large };
        command.SetAction(async (parsed, _) =>
        {
            await using DistantBucket? bucket = parsed.GetValue(latency) is int ms ? new(TimeSpan.FromMilliseconds(ms)) : null;
            await (bucket?.StartAsync() ?? Task.CompletedTask);
            bool isFast = await CompareAsync((long)(parsed.GetValue(size) * 1024) * MiB, bucket);
            return (parsed.GetValue(large) == 0 || await MeasureMemoryAsync((long)parsed.GetValue(large) << 30)) && isFast ? 0 : 1;
        });
        return command;
    }

    private static async Task<bool> CompareAsync(long sizeBytes, DistantBucket? bucket)
    {
        string program =
            (await Tool.RunAsync(Path.Combine(Built.Repository, "eng/conda-tool.sh"), ["restic"], Longest)).EnsureSuccess().Trim();
        using TempDirectory folder = new();
        string diskPath = folder.File("disk.raw"), restored = folder.File("restored");
        using SafeFileHandle file = File.OpenHandle(diskPath, FileMode.CreateNew, FileAccess.ReadWrite, FileShare.ReadWrite);
        long[] pieces = [.. Enumerable.Range(0, (int)(sizeBytes / MiB)).Select(i => (long)i * MiB)];
        byte[][] hashes = new byte[pieces.Length][];
        Overwrite(file, pieces, hashes);
        ComputedDisk disk = new(sizeBytes, (at, to) => RandomAccess.Read(file, to.Span, at));
        await using SnapshotServer agent = new();
        await using BackupServer ours = await BackupServer.StartAsync(folder, bucket);
        string[] common =
        [
            .. bucket?.ResticArguments ?? ["--repo", folder.File("stock")],
            "--cache-dir", folder.File("cache"), "--password-file", ours.PasswordFile,
        ];
        async Task<string> ResticAsync(params string[] arguments)
        {
            await using RunningTool restic = RunningTool.Start(program, [.. common, .. arguments], DistantBucket.ResticKeys);
            return (await restic.WaitAsync(Longest)).EnsureSuccess();
        }

        await ResticAsync("init");
        Console.WriteLine($"{sizeBytes / MiB / 1024.0} GiB that compress to half, in {bucket?.Description ?? "a directory"}");
        Console.Write(await ResticAsync("version"));
        Console.WriteLine("             colo-backup    restic   ratio  goal");
        bool isFull =
            await RaceAsync("full backup", 1, () => ours.UploadAsync(agent.Serve(1, disk)), () => ResticAsync("backup", diskPath));

        new Random(1).Shuffle(pieces);
        long[] changed = pieces[..(pieces.Length / 100)];
        Overwrite(file, changed, hashes);
        UploadBackupRequest second = agent.Serve(2, disk, (1, [.. changed.Select(at => new BlockRange(at, MiB))]));
        string reference = "";
        bool isIncremental = await RaceAsync(
            "incremental", 20, async () => reference = (await ours.UploadAsync(second)).Reference, () => ResticAsync("backup", diskPath));

        // Each restored disk takes the space of the original.
        RandomAccess.SetLength(file, 0);
        double seconds = await TimeAsync(() => RestoreAsync(ours, reference, restored));
        VerifyAndDelete(restored, hashes);
        bool isRestore = Report("restore", 1, seconds, await TimeAsync(() => ResticAsync("restore", "latest", "--target", restored)));
        VerifyAndDelete(restored + diskPath, hashes);
        Console.WriteLine($"Both restored disks equal the original. Peak memory of colo-backup: {ours.PeakBytes / MiB} MiB");
        return isFull && isIncremental && isRestore;
    }

    /// <summary>An incremental backup needs the most memory, because it holds the whole index and two lists of blobs.</summary>
    private static async Task<bool> MeasureMemoryAsync(long sizeBytes)
    {
        const int ChangedMiB = 256;
        using TempDirectory folder = new();
        await using SnapshotServer agent = new();
        await using BackupServer ours = await BackupServer.StartAsync(folder);
        ComputedDisk disk = new(sizeBytes, (_, to) => RandomNumberGenerator.Fill(to.Span));
        await SyntheticBackup.WriteAsync(ours, agent.Serve(1, disk), new(sizeBytes, []), sizeBytes);
        BlockRange[] changes = [.. Enumerable.Range(0, ChangedMiB).Select(i => new BlockRange(sizeBytes / ChangedMiB * i, MiB))];
        string reference = "";
        double seconds = await TimeAsync(async () => reference = (await ours.UploadAsync(agent.Serve(2, disk, (1, changes)))).Reference);
        long peak = ours.PeakBytes / MiB;
        double opening = await TimeAsync(async () => await (await ours.ConnectAsync(reference)).DisposeAsync());
        Console.WriteLine(
            $"{sizeBytes >> 30} GiB of distinct blobs, {ChangedMiB} MiB changed: {seconds:F1} s, "
            + $"peak memory {peak} MiB (goal: {MaxMemoryMiB}). Opening it afterwards: {opening:F1} s, {ours.PeakBytes / MiB} MiB");
        return peak < MaxMemoryMiB;
    }

    private static async Task RestoreAsync(BackupServer server, string reference, string path)
    {
        await using NbdClientDevice disk = await server.ConnectAsync(reference);
        using SafeFileHandle file = File.OpenHandle(path, FileMode.CreateNew, FileAccess.Write);
        byte[] piece = new byte[MiB];
        for (long at = 0; at < disk.LengthBytes; at += MiB)
        {
            await disk.ReadExactlyAsync(at, piece);
            await Task.Yield();
            RandomAccess.Write(file, piece, at);
        }
    }

    /// <param name="hashes">One for each MiB of the disk.</param>
    private static void Overwrite(SafeFileHandle file, long[] offsets, byte[][] hashes)
    {
        ForEachPiece(offsets, (at, digits) =>
        {
            Span<byte> random = stackalloc byte[16 << 10];
            for (int filled = 0; filled < MiB; filled += 2 * random.Length)
            {
                Random.Shared.NextBytes(random);
                Convert.TryToHexString(random, digits.AsSpan(filled), out _);
            }

            hashes[at / MiB] = SHA256.HashData(digits);
            RandomAccess.Write(file, digits, at);
        });
        RandomAccess.FlushToDisk(file);
    }

    private static void VerifyAndDelete(string path, byte[][] hashes)
    {
        using SafeFileHandle file = File.OpenHandle(path, options: FileOptions.DeleteOnClose);
        RandomAccess.GetLength(file).ShouldBe((long)hashes.Length * MiB);
        ForEachPiece([.. Enumerable.Range(0, hashes.Length).Select(i => (long)i * MiB)], (at, piece) =>
            SHA256.HashData(piece.AsSpan(0, RandomAccess.Read(file, piece, at))).ShouldBe(hashes[at / MiB], $"{path} at offset {at}"));
    }

    private static void ForEachPiece(long[] offsets, Action<long, byte[]> use)
    {
        using ThreadLocal<byte[]> buffer = new(() => new byte[MiB]);
        Parallel.ForEach(offsets, new() { MaxDegreeOfParallelism = Environment.ProcessorCount }, at => use(at, buffer.Value!));
    }

    private static async Task<bool> RaceAsync(string name, double goal, Func<Task> ours, Func<Task> restic) =>
        Report(name, goal, await TimeAsync(ours), await TimeAsync(restic));

    private static bool Report(string name, double goal, double ours, double restic)
    {
        Console.WriteLine($"{name,-12} {ours,9:F2} s {restic,7:F2} s {restic / ours,7:F2} {goal,5}");
        return restic / ours >= goal;
    }

    private static async Task<double> TimeAsync(Func<Task> run)
    {
        // A run must not pay for the writeback of the one before.
        (await Tool.RunAsync("sync", ["--file-system", Path.GetTempPath()], Longest)).EnsureSuccess();
        long start = Stopwatch.GetTimestamp();
        await run();
        return Stopwatch.GetElapsedTime(start).TotalSeconds;
    }
}
