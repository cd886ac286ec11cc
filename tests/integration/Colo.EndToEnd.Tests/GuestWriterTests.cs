using Colo.Testing;

namespace Colo.EndToEnd.Tests;

/// <summary>The writer of all other tests notices a server that loses or rejects writes.</summary>
public sealed class GuestWriterTests : IDisposable
{
    private readonly TempDirectory directory = new(onTmpfs: true);

    private string Uri => $"nbd+unix:///?socket={directory.File("nbd")}";

    [Fact]
    public async Task A_correct_server_passes()
    {
        await using RunningTool server = await ServeAsync("memory");
        await using GuestWriter writer = GuestWriter.Start(
            Uri, new() { Workers = 4, Seed = 0, MaxSlotsPerWrite = 4, ReadBackRate = 0.5, FlushRate = 0.5, FuaRate = 0.5 });
        await writer.WaitForWritesAsync(200);

        await writer.VerifyAsync();

        writer.Reads.ShouldBePositive();
        writer.Flushes.ShouldBePositive();
        writer.FirstAck!.Value.ShouldBeLessThan(writer.LastAck!.Value);
        writer.LongestGap.ShouldBeGreaterThan(TimeSpan.Zero);
    }

    [Fact]
    public async Task A_server_that_discards_acknowledged_writes_fails()
    {
        await using RunningTool server = await ServeAsync("null");
        await using GuestWriter writer = GuestWriter.Start(Uri);

        (await Should.ThrowAsync<InvalidDataException>(writer.VerifyAsync)).Message.ShouldContain("slot 0: intact, number 0");
    }

    [Fact]
    public async Task A_writer_that_must_not_reconnect_reports_a_failed_write()
    {
        await using RunningTool server = await ServeAsync("--filter=error", "memory", "error-pwrite-rate=1");
        await using GuestWriter writer = GuestWriter.Start(Uri, new() { Reconnect = false });

        (await Should.ThrowAsync<IOException>(writer.VerifyAsync)).Message.ShouldContain("a request failed");
        writer.FirstAck.ShouldBeNull();
    }

    public void Dispose() => directory.Dispose();

    private async Task<RunningTool> ServeAsync(params string[] plugin)
    {
        RunningTool server = RunningTool.Start(
            "nbdkit", ["-f", "-U", directory.File("nbd"), "-P", directory.File("pid"), .. plugin, "size=4M"]);
        await Eventually.TrueAsync(() => File.Exists(directory.File("pid")), "nbdkit listens");
        return server;
    }
}
