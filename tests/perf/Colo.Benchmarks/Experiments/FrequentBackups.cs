using System.CommandLine;
using System.Diagnostics;
using System.Security.Cryptography;
using Colo.Backup.Restic;
using Colo.Backup.Tests;
using Colo.Benchmarks.Stacks;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Nbd.Client;
using Colo.Testing;

namespace Colo.Benchmarks.Experiments;

/// <summary>Times backups of scattered writes to a large disk over a slow link, and a standby that downloads each one.</summary>
internal static class FrequentBackups
{
    private const int WriteBytes = 4096, MiB = 1 << 20, Rounds = 4;

    private static readonly TimeSpan RoundTrip = TimeSpan.FromMilliseconds(30);

    public static Command Create()
    {
        Option<int> size = new("--gib") { Description = "size of the disk", DefaultValueFactory = _ => 32 };
        Option<int> data = new("--data-gib") { Description = "the part that holds data", DefaultValueFactory = _ => 32 };
        Option<int> busy = new("--busy-gib")
        {
            Description = "the part that has had scattered writes before, and gets the new ones. With 0, they go to all data",
            DefaultValueFactory = _ => 4,
        };
        Option<int> writes = new("--writes") { Description = "writes of 4 KiB between two backups", DefaultValueFactory = _ => 1000 };
        Option<int> rate = new("--mbit") { Description = "bandwidth to the bucket, in Mbit/s", DefaultValueFactory = _ => 100 };
        Command command = new("frequent-backups", "Time small backups of a large disk, and a standby") { size, data, busy, writes, rate };
        command.Validators.Add(parsed =>
        {
            if (parsed.GetValue(busy) > Math.Min(32, parsed.GetValue(data)) || parsed.GetValue(data) > parsed.GetValue(size))
            {
                parsed.AddError("--busy-gib is at most 32 and --data-gib, which is at most --gib");
            }
        });
        command.SetAction((parsed, _) => RunAsync(
            new(
                (long)parsed.GetValue(size) << 30,
                [.. Enumerable.Range(0, (int)(((long)parsed.GetValue(busy) << 30) / BlobLayout.BlockBytes))]),
            (long)parsed.GetValue(data) << 30,
            (long)parsed.GetValue(parsed.GetValue(busy) > 0 ? busy : data) << 30,
            parsed.GetValue(writes),
            parsed.GetValue(rate) * 1e6));
        return command;
    }

    private static async Task RunAsync(BlobLayout layout, long dataBytes, long writtenBytes, int writes, double bitsPerSecond)
    {
        using TempDirectory near = new(), far = new();
        await using DistantBucket bucket = new(RoundTrip);
        await bucket.StartAsync();
        await using SnapshotServer agent = new();
        await using BackupServer site = await BackupServer.StartAsync(near, bucket), standby = await BackupServer.StartAsync(far, bucket);
        ComputedDisk disk = new(layout.SizeBytes, (_, to) => RandomNumberGenerator.Fill(to.Span));
        string former = await SyntheticBackup.WriteAsync(site, agent.Serve(1, disk), layout, dataBytes);
        bucket.BitsPerSecond = bitsPerSecond;
        Console.WriteLine($"{writes} writes of 4 KiB that do not compress, to {bucket.Description} and {bitsPerSecond / 1e6} Mbit/s");
        Console.WriteLine("In the first round, both servers read the whole index.");
        Console.WriteLine("round   upload       MiB   times   standby opens   and reads");
        Random random = new(1);
        for (int round = 1; round <= Rounds; round++)
        {
            BlockRange[] changes =
            [
                .. Enumerable.Range(0, writes)
                    .Select(_ => new BlockRange(random.NextInt64(writtenBytes / WriteBytes) * WriteBytes, WriteBytes)),
            ];
            UploadBackupRequest request = agent.Serve(round + 1, disk, (round, changes));
            Stopwatch watch = Stopwatch.StartNew();
            UploadBackupReply stored = await site.UploadAsync(request);
            double uploaded = watch.Elapsed.TotalSeconds;
            BackupBase applied = new() { SnapshotId = SnapshotIdentity.IdOf(round), Reference = former };
            SnapshotLocation location = await standby.OpenAsync(new() { Reference = former = stored.Reference, Base = applied });
            double opened = watch.Elapsed.TotalSeconds;
            await ReadDifferencesAsync(location, applied);
            double added = stored.StoredBytes;
            Console.WriteLine(
                $"{round,5} {uploaded,6:F1} s {added / MiB,9:F1} {added / writes / WriteBytes,7:F1}"
                + $" {opened - uploaded,13:F1} s {watch.Elapsed.TotalSeconds - opened,9:F1} s");
        }

        Console.WriteLine($"Peak memory: {site.PeakBytes / MiB} MiB for the uploads, {standby.PeakBytes / MiB} MiB for the standby");
    }

    private static async Task ReadDifferencesAsync(SnapshotLocation location, BackupBase applied)
    {
        await using NbdClientDevice changes = await BackupServer.ConnectAsync(location, location.ChangesSince(applied.SnapshotId));
        await using NbdClientDevice disk = await BackupServer.ConnectAsync(location, location.Export);
        byte[] buffer = new byte[MiB];
        for (long at = 0; at < disk.LengthBytes;)
        {
            List<BlockExtent> extents = [];
            (await changes.GetExtentsAsync(BlockRange.FromTo(at, disk.LengthBytes), extents)).ShouldBe(BlockStatus.Ok);
            foreach (BlockRange part in extents.Where(each => each.Kind == ExtentKind.Data).SelectMany(each => each.Range.Split(MiB)))
            {
                await disk.ReadExactlyAsync(part.Offset, buffer.AsMemory(0, (int)part.Length));
            }

            at = extents[^1].Range.End;
        }

        await Task.Yield();
    }
}
