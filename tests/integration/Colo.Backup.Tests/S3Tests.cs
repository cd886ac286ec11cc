using Colo.Blocks;
using Colo.Nbd.Client;
using Colo.Testing.Tls;
using Microsoft.AspNetCore.Http;
using static Colo.Backup.Tests.TestTarget;

namespace Colo.Backup.Tests;

[Trait("Run", "rare")]
public sealed class S3Tests(SeaweedFs store) : IClassFixture<SeaweedFs>, IAsyncLifetime
{
    private readonly TestTarget target = new();
    private readonly FaultyProxy proxy = new(store.Port);

    public async ValueTask InitializeAsync()
    {
        await proxy.StartAsync();
        string prefix = $"cluster {Guid.NewGuid():N}/a+b";
        await File.WriteAllTextAsync(target.Temp.File("access"), SeaweedFs.AccessKey + "\n");
        await File.WriteAllTextAsync(target.Temp.File("secret"), SeaweedFs.SecretKey + "\r\n");
        target.Arguments =
        [
            "--s3-endpoint", proxy.Url, "--s3-bucket", SeaweedFs.Bucket, "--s3-prefix", $"/{prefix}/",
            "--s3-access-key-file", target.Temp.File("access"), "--s3-secret-key-file", target.Temp.File("secret"),
        ];
        target.ResticEnvironment["RESTIC_REPOSITORY"] = $"s3:http://127.0.0.1:{store.Port}/{SeaweedFs.Bucket}/{prefix}/{Repository}";
        target.ResticEnvironment["AWS_ACCESS_KEY_ID"] = SeaweedFs.AccessKey;
        target.ResticEnvironment["AWS_SECRET_ACCESS_KEY"] = SeaweedFs.SecretKey;
    }

    public async ValueTask DisposeAsync()
    {
        await target.DisposeAsync();
        await proxy.DisposeAsync();
    }

    [Fact]
    public async Task A_random_reader_downloads_only_the_blobs_that_it_reads()
    {
        await target.StartAsync();
        byte[] disk = RandomBytes(32 * MiB), read = new byte[disk.Length];
        string reference = (await target.UploadAsync(target.Agent.Serve(1, ComputedDisk.Of(disk)))).Reference;
        await using NbdClientDevice export = await target.ConnectAsync(reference, random: true);
        long downloaded = 0;
        proxy.Fault = request =>
        {
            Interlocked.Add(ref downloaded, request.GetTypedHeaders().Range?.Ranges.Sum(range => range.To - range.From) ?? 0);
            return StoreFault.None;
        };

        foreach (int offset in (int[])[0, 9 * MiB, 4096, 20 * MiB, 0])
        {
            (await export.ReadAsync(offset, read.AsMemory(offset, 4096))).ShouldBe(BlockStatus.Ok);
        }

        downloaded.ShouldBeInRange(3 * Blob, (3 * Blob) + 4096);
        (await export.ReadAsync(0, read)).ShouldBe(BlockStatus.Ok);
        read.AsSpan().SequenceEqual(disk).ShouldBeTrue();
    }

    [Fact, Trait("Sample", "ci")]
    public async Task Backups_in_a_bucket_with_a_private_CA_are_pruned_and_restored()
    {
        using TestAuthority authority = new("store");
        await using FaultyProxy secure = new(store.Port, authority.Issue("localhost"));
        await secure.StartAsync();
        await File.WriteAllTextAsync(target.Temp.File("ca"), authority.Pem);
        byte[] first = RandomBytes(20 * MiB), second = [.. RandomBytes(4 * MiB, seed: 2), .. first[(4 * MiB)..]];
        UploadBackupRequest request = target.Agent.Serve(1, ComputedDisk.Of(first));
        await target.StartAsync("--s3-endpoint", secure.Url);
        BackupFailure distrusted = await target.FailAsync(request);
        distrusted.Reason.ShouldBe("InvalidTarget");
        distrusted.Message.ShouldContain("certificate");

        await target.StartAsync("--s3-endpoint", secure.Url, "--s3-ca-file", target.Temp.File("ca"), "--prune-interval", "0s");
        UploadBackupReply one = await target.UploadAsync(request);
        UploadBackupReply two = await target.UploadAsync(target.Agent.Serve(2, ComputedDisk.Of(second), (1, [new(0, 4 * MiB)])));
        two.DoneBytes.ShouldBe(4 * MiB);
        await target.ForgetAsync(new() { Reference = one.Reference });
        (await target.Api.ListAsync(new())).Backups.ShouldHaveSingleItem().Reference.ShouldBe(two.Reference);
        (await target.ResticAsync("list", "blobs")).Split('\n')
            .Count(line => line.StartsWith("data ", StringComparison.Ordinal)).ShouldBe(40);
        await target.ShouldHoldAsync(two.Reference, second);
    }

    [Fact]
    public async Task A_missing_bucket_and_wrong_keys_are_named_and_corrected_keys_need_no_restart()
    {
        byte[] bytes = RandomBytes(MiB);
        UploadBackupRequest request = target.Agent.Serve(1, ComputedDisk.Of(bytes));
        await target.StartAsync("--s3-bucket", "missing");
        (await target.FailAsync(request)).Reason.ShouldBe("NoSuchBucket");
        (await target.Api.ListAsync(new())).Failure.Reason.ShouldBe("NoSuchBucket");

        await File.WriteAllTextAsync(target.Temp.File("secret"), "mistyped");
        await target.StartAsync();
        BackupFailure denied = await target.FailAsync(request);
        denied.Reason.ShouldBe("AccessDenied");
        denied.Message.ShouldNotContain("mistyped");
        await File.WriteAllTextAsync(target.Temp.File("secret"), SeaweedFs.SecretKey);
        string reference = (await target.UploadAsync(request)).Reference;

        await File.WriteAllTextAsync(target.Temp.File("access"), SeaweedFs.ReadOnlyAccessKey);
        (await target.FailAsync(target.Agent.Serve(2, ComputedDisk.Of(bytes)))).Reason.ShouldBe("AccessDenied");
        (await target.RestoreAsync(reference)).ShouldBe(bytes);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task No_backup_around_the_hundredth_needs_more_than_twice_the_requests_of_the_tenth(bool restarts)
    {
        int[] requests = new int[101];
        byte[] bytes = new byte[4096];
        string reference = "";
        await target.StartAsync();
        foreach (int number in Enumerable.Range(1, 100))
        {
            await (restarts && number is 10 or > 95 ? target.StartAsync() : Task.CompletedTask);
            proxy.Fault = _ =>
            {
                Interlocked.Increment(ref requests[number]);
                return StoreFault.None;
            };
            bytes[0]++;
            UploadBackupRequest request = target.Agent.Serve(number, ComputedDisk.Of(bytes), (number - 1, [new(0, 1)]));
            request.Snapshot.TimeUnixMilliseconds = DateTimeOffset.UtcNow.ToUnixTimeMilliseconds();
            reference = (await target.UploadAsync(request)).Reference;
        }

        TestContext.Current.TestOutputHelper!.WriteLine($"requests: {string.Join(' ', requests[1..])}");
        requests[96..].Max().ShouldBeLessThanOrEqualTo(2 * requests[10]);
        await target.ShouldHoldAsync(reference, bytes);
    }

    [Fact]
    public async Task Keys_that_may_delete_only_locks_still_replace_a_lost_pack()
    {
        await target.StartAsync();
        byte[] bytes = RandomBytes(2 * MiB);
        string? lost = null;
        proxy.Fault = request =>
        {
            lost ??= request.ContentLength > MiB ? request.Path.Value : null;
            return request.Method == "GET" && request.Path.Value == lost ? StoreFault.NoSuchKey
                : request.Method == "DELETE" && !request.Path.Value!.Contains("/locks/", StringComparison.Ordinal) ? StoreFault.AccessDenied
                : StoreFault.None;
        };
        string reference = (await target.UploadAsync(target.Agent.Serve(1, ComputedDisk.Of(bytes)))).Reference;
        (await target.CheckAsync(reference)).Damage.LostBytes.ShouldBe(bytes.Length);

        string next = (await target.UploadAsync(target.Agent.Serve(2, ComputedDisk.Of(bytes), (1, [])))).Reference;

        (await target.RestoreAsync(next)).ShouldBe(bytes);
    }

    [Fact]
    public async Task A_prune_that_is_stopped_leaves_no_lock()
    {
        await target.StartAsync("--prune-interval", "0s");
        string reference = (await target.UploadAsync(target.Agent.Serve(1, ComputedDisk.Of(RandomBytes(MiB))))).Reference;
        int held = 0;
        proxy.Fault = request => request.Path.Value!.Contains("/index/", StringComparison.Ordinal) && Interlocked.Increment(ref held) > 0
            ? StoreFault.Throttle
            : StoreFault.None;
        await target.Api.ForgetAsync(new() { Reference = reference });
        await Eventually.TrueAsync(() => Volatile.Read(ref held) > 0, "restic reads the index");
        (await target.ResticAsync("list", "locks", "--no-lock")).ShouldNotBeEmpty();

        await target.StopAsync();

        (await target.ResticAsync("list", "locks", "--no-lock")).ShouldBeEmpty();
    }

    [Fact]
    public async Task A_store_that_spoils_every_third_request_causes_no_failure()
    {
        int requests = 0;
        proxy.Fault = _ => Interlocked.Increment(ref requests) is int n && n % 3 == 0 ? (StoreFault)(1 + (n / 3 % 4)) : StoreFault.None;
        await target.StartAsync();
        byte[] bytes = RandomBytes(60 * MiB);
        UploadBackupReply stored = await target.UploadAsync(
            target.Agent.Serve(1, ComputedDisk.Of(bytes)), reply => reply.Failure is not null || reply.Reference.Length > 0);
        stored.Failure.ShouldBeNull();
        await target.ShouldHoldAsync(stored.Reference, bytes);
    }

    [Fact]
    public async Task A_store_that_vanishes_midway_is_reported_and_the_upload_ends_when_it_is_back()
    {
        int packs = 0;
        proxy.Fault = request =>
            Interlocked.Add(ref packs, request.ContentLength > MiB ? 1 : 0) > 1 ? StoreFault.Disconnect : StoreFault.None;
        await target.StartAsync();
        byte[] bytes = RandomBytes(40 * MiB);
        UploadBackupRequest request = target.Agent.Serve(1, ComputedDisk.Of(bytes));
        (await target.FailAsync(request)).Reason.ShouldBe("StoreUnavailable");
        packs.ShouldBeLessThanOrEqualTo(1 + (2 * 8), "one pack is stored, and each of the other two has eight attempts");
        (await target.ResticAsync("list", "snapshots", "--no-lock")).ShouldBeEmpty();

        proxy.Fault = _ => StoreFault.None;
        await target.ShouldHoldAsync((await target.UploadAsync(request)).Reference, bytes);
    }
}
