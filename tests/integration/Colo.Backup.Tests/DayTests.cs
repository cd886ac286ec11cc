using System.Diagnostics;
using static Colo.Backup.Tests.TestTarget;

namespace Colo.Backup.Tests;

/// <summary>Runs alone, because the memory of other tests would count too.</summary>
[CollectionDefinition(nameof(DayTests), DisableParallelization = true)]
[Collection(nameof(DayTests)), Trait("Run", "rare")]
public sealed class DayTests(SeaweedFs store) : IClassFixture<SeaweedFs>
{
    private const int Minutes = 24 * 60, Hour = 60, KeptMinutes = 5, Write = 4096, Writes = 8;

    /// <summary>A day adds two packs a minute, and S3 lists 1,000 in a page. The daily prune removes them.</summary>
    private const int AddedPages = 3;

    [Fact]
    public async Task A_day_of_backups_at_one_a_minute_leaves_the_requests_and_the_memory_of_one_flat()
    {
        await using TestTarget target = new();
        await using FaultyProxy proxy = new(store.Port);
        await proxy.StartAsync();
        await File.WriteAllTextAsync(target.Temp.File("access"), SeaweedFs.AccessKey);
        await File.WriteAllTextAsync(target.Temp.File("secret"), SeaweedFs.SecretKey);
        target.Arguments =
        [
            "--s3-endpoint", proxy.Url, "--s3-bucket", SeaweedFs.Bucket, "--s3-prefix", "day",
            "--s3-access-key-file", target.Temp.File("access"), "--s3-secret-key-file", target.Temp.File("secret"),
        ];
        await target.StartAsync();
        long requests = 0, readBytes = 0;
        proxy.Fault = request =>
        {
            Interlocked.Increment(ref requests);
            Interlocked.Add(ref readBytes, request.Headers.Range is [{ } range] && range.Split('=', '-') is [_, var first, var last]
                ? long.Parse(last, provider: null) - long.Parse(first, provider: null) + 1
                : 0);
            return StoreFault.None;
        };

        Random random = new(1);
        byte[] bytes = RandomBytes(4 * MiB);
        List<string> references = [];
        List<Cost> costs = [];
        List<long> heap = [];
        for (int minute = 0; minute < Minutes; minute++, target.Skip(TimeSpan.FromMinutes(1)))
        {
            BlockRange[] writes = [.. Enumerable.Range(0, Writes).Select(_ => new BlockRange(random.Next(bytes.Length - Write), Write))];
            Array.ForEach(writes, write => bytes[write.Offset]++);
            UploadBackupRequest request = target.Agent.Serve(minute + 1, ComputedDisk.Of(bytes), (minute, writes));
            request.Snapshot.TimeUnixMilliseconds = DateTimeOffset.UtcNow.ToUnixTimeMilliseconds();
            (requests, readBytes) = (0, 0);
            (long allocated, long start) = (GC.GetTotalAllocatedBytes(), Stopwatch.GetTimestamp());
            references.Add((await target.UploadAsync(request)).Reference);
            costs.Add(new(requests, readBytes, GC.GetTotalAllocatedBytes() - allocated, Stopwatch.GetElapsedTime(start).TotalMilliseconds));

            // The schedule keeps the last minutes, and one backup of each hour.
            if (minute - KeptMinutes is > 0 and int old && old % Hour != 0)
            {
                await target.ForgetAsync(new() { Reference = references[old] });
            }

            heap.AddRange(minute % Hour == Hour - 1 ? [GC.GetTotalMemory(forceFullCollection: true)] : []);
        }

        (Cost early, Cost late) = (Cost.Mean(costs[Hour..(2 * Hour)]), Cost.Mean(costs[^Hour..]));
        TestContext.Current.TestOutputHelper!.WriteLine($"second hour: {early}, heap {heap[1]}\nlast hour: {late}, heap {heap[^1]}");
        late.Requests.ShouldBeLessThanOrEqualTo(early.Requests + AddedPages + 1);
        late.ReadBytes.ShouldBeLessThan(4 * early.ReadBytes);
        late.AllocatedBytes.ShouldBeLessThan(1.5 * early.AllocatedBytes);
        heap[^1].ShouldBeLessThan(heap[1] + (32 * MiB));
        (await target.RestoreAsync(references[^1])).AsSpan().SequenceEqual(bytes).ShouldBeTrue();
    }

    private sealed record Cost(double Requests, double ReadBytes, double AllocatedBytes, double Milliseconds)
    {
        public static Cost Mean(List<Cost> all) => new(
            all.Average(each => each.Requests),
            all.Average(each => each.ReadBytes),
            all.Average(each => each.AllocatedBytes),
            all.Average(each => each.Milliseconds));
    }
}
