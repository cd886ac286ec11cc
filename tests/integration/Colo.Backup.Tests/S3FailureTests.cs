using Microsoft.AspNetCore.Http;
using static Colo.Backup.Tests.TestTarget;

namespace Colo.Backup.Tests;

public sealed class S3FailureTests : IAsyncDisposable
{
    private readonly TestTarget target = new();
    private readonly MockAws aws;

    public S3FailureTests() => aws = new(target);

    public async ValueTask DisposeAsync()
    {
        await target.DisposeAsync();
        await aws.DisposeAsync();
    }

    [Theory]
    [InlineData("RequestTimeTooSkewed", 0, "ClockSkew", "differs from the store's")]
    [InlineData("RequestTimeTooSkewed", 20, "ClockSkew", "20 minutes behind")]
    [InlineData("AccessDenied", -90, "ClockSkew", "90 minutes ahead")]
    [InlineData("AccessDenied", 3, "AccessDenied", "AccessDenied")]
    public async Task A_wrong_clock_is_told_from_wrong_keys(string code, int storeAheadMinutes, string reason, string text)
    {
        aws.Handle = context =>
        {
            context.Response.Headers.Date = $"{DateTimeOffset.UtcNow.AddMinutes(storeAheadMinutes):r}";
            return MockAws.FailAsync(context, 403, code);
        };
        await target.StartAsync(aws.KeyFiles);

        BackupFailure failure = await target.FailAsync(target.Agent.Serve(1, ComputedDisk.Of(new byte[MiB])));

        failure.Reason.ShouldBe(reason);
        failure.Message.ShouldContain(text);
    }

    [Fact, Trait("Run", "rare")]
    public async Task An_archived_file_of_any_kind_is_named_and_the_backup_restores_when_it_is_back()
    {
        byte[] bytes = RandomBytes(MiB);
        await target.StartAsync(aws.KeyFiles);
        string reference = (await target.UploadAsync(target.Agent.Serve(1, ComputedDisk.Of(bytes)))).Reference;
        foreach (string kind in new[] { "/config", "/keys/", "/snapshots/", "/index/", "/data/" })
        {
            aws.Handle = context => context.Request.Path.Value!.Contains(kind, StringComparison.Ordinal)
                ? MockAws.FailAsync(context, 403, "InvalidObjectState")
                : aws.ServeAsync(context);
            await target.StartAsync(aws.KeyFiles);
            BackupFailure failure = (await target.OpenAsync(reference)).Failure.ShouldNotBeNull(kind);
            failure.Reason.ShouldBe("ObjectArchived", kind);
            failure.Message.ShouldContain(kind);
        }

        aws.Handle = aws.ServeAsync;
        await Eventually.TrueAsync(async () => (await target.OpenAsync(reference)).Location is not null, "the backup opens");
        (await target.RestoreAsync(reference)).ShouldBe(bytes);
    }

    [Fact]
    public Task A_silent_store_is_reported_after_two_attempts() => ShouldReportSilenceAsync("GET", "", "cannot list");

    [Theory, Trait("Run", "rare")]
    [InlineData("GET", "<ListBucketResult>", "cannot list")]
    [InlineData("POST", "", "cannot get keys from STS")]
    [InlineData("POST", "<AssumeRoleWithWebIdentityResponse>", "cannot get keys from STS")]
    public Task Silence_of_STS_or_within_an_answer_is_reported(string method, string begin, string text) =>
        ShouldReportSilenceAsync(method, begin, text);

    [Theory, InlineData(1), InlineData(12 * MiB), Trait("Run", "rare")]
    public async Task A_transfer_that_stalls_once_is_repeated_without_a_failure(int acceptedBytes)
    {
        int writes = 0, reads = 0;
        aws.Handle = context => MockAws.IsPack(context, "PUT") && Interlocked.Increment(ref writes) == 1 ? AcceptAsync(context)
            : MockAws.IsPack(context, "GET") && Interlocked.Increment(ref reads) == 1 ? StallAsync(context, "begin")
            : aws.ServeAsync(context);

        await ShouldTransferAsync(12 * MiB);

        async Task AcceptAsync(HttpContext context)
        {
            await context.Request.Body.ReadExactlyAsync(new byte[acceptedBytes]);
            await StallAsync(context, "");
        }
    }

    /// <summary>Each direction takes four times the timeout. Much of the upload waits in the kernel's send buffer.</summary>
    [Fact, Trait("Run", "rare")]
    public async Task A_slow_transfer_that_keeps_moving_never_times_out()
    {
        aws.Handle = context => MockAws.IsPack(context, context.Request.Method) ? TrickleAsync(context) : aws.ServeAsync(context);

        await ShouldTransferAsync(4 * MiB);

        async Task TrickleAsync(HttpContext context)
        {
            using MemoryStream request = new(), answer = new();
            Stream client = context.Response.Body;
            await CopySlowlyAsync(context.Request.Body, request);
            (request.Position, context.Request.Body, context.Response.Body) = (0, request, answer);
            await aws.ServeAsync(context);
            answer.Position = 0;
            await CopySlowlyAsync(answer, client);
        }
    }

    private static async Task CopySlowlyAsync(Stream from, Stream to)
    {
        using PeriodicTimer pace = new(TimeSpan.FromMilliseconds(125));
        byte[] piece = new byte[64 << 10];
        while (await from.ReadAtLeastAsync(piece, piece.Length, throwOnEndOfStream: false) is > 0 and int length)
        {
            await pace.WaitForNextTickAsync();
            await to.WriteAsync(piece.AsMemory(0, length));
        }
    }

    private static async Task StallAsync(HttpContext context, string begin)
    {
        await (begin.Length > 0 ? context.Response.WriteAsync(begin) : Task.CompletedTask);
        await Task.Delay(Timeout.Infinite, context.RequestAborted);
    }

    private async Task ShouldTransferAsync(int sizeBytes)
    {
        byte[] bytes = RandomBytes(sizeBytes);
        await target.StartAsync([.. aws.KeyFiles, "--s3-idle-timeout=2s"]);
        UploadBackupReply stored = await target.UploadAsync(
            target.Agent.Serve(1, ComputedDisk.Of(bytes)), reply => reply.Failure is not null || reply.Reference.Length > 0);
        stored.Failure.ShouldBeNull();
        (await target.RestoreAsync(stored.Reference)).ShouldBe(bytes);
    }

    /// <summary>The first attempt uses a connection from the pool, on which HttpClient may repeat requests by itself.</summary>
    private async Task ShouldReportSilenceAsync(string method, string begin, string text)
    {
        await target.StartAsync([.. aws.WebIdentity, "--s3-idle-timeout=1s"]);
        await Eventually.TrueAsync(async () => (await target.Api.ListAsync(new())).Failure is null, "the store answers");
        int attempts = 0;
        aws.Handle = context =>
        {
            Interlocked.Add(ref attempts, context.Request.Query["prefix"] == "silent/" ? 1 : 0);
            return context.Request.Method == method ? StallAsync(context, begin) : aws.ServeAsync(context);
        };
        target.Skip(TimeSpan.FromHours(method == "POST" ? 2 : 0));

        BackupFailure failure = (await target.Api.ListAsync(new() { Prefix = "silent" })).Failure.ShouldNotBeNull();

        failure.Reason.ShouldBe("StoreUnavailable");
        failure.Message.ShouldStartWith(text);
        failure.Message.ShouldContain("silent for 1s");
        attempts.ShouldBeLessThanOrEqualTo(2);
    }
}
