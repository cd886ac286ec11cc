using Colo.Blocks;
using Colo.Nbd.Server;
using Colo.Testing;

namespace Colo.Agent.Tests.Fronts;

/// <summary>A checking writer on a front. It never reconnects, so a single failed request fails the test.</summary>
internal sealed class FrontGuest(NbdServer server, GuestWriter writer) : IAsyncDisposable
{
    private static readonly GuestWriterOptions Load = new()
    {
        Workers = 8, Seed = 1, MaxSlotsPerWrite = 4, FuaRate = 0.05, FlushRate = 0.05, ReadBackRate = 0.2, Reconnect = false,
        ThinkTime = TimeSpan.FromMilliseconds(1),
    };

    public GuestWriter Writer => writer;

    public static async Task<FrontGuest> StartAsync(IBlockDevice front, WriteJournal? journal = null)
    {
        NbdServer server = new(
            new() { Listeners = [new NbdListener.Tcp(new(System.Net.IPAddress.Loopback, 0))], BusyPoll = TimeSpan.Zero },
            new NbdExportTable(new NbdExport("front", front)));
        await server.StartAsync();
        return new(server, GuestWriter.Start($"nbd://{server.Endpoints[0]}/front", Load, journal));
    }

    public async ValueTask DisposeAsync()
    {
        await writer.DisposeAsync();

        // Stopping flushes the front, which waits forever if the test has failed and left no primary.
        await Task.WhenAny(server.DisposeAsync().AsTask(), Task.Delay(TimeSpan.FromSeconds(5)));
    }
}

internal static class FrontBlocks
{
    private const int BlockBytes = 4096;

    /// <summary>Detects hangs and says nothing about speed.</summary>
    private static readonly TimeSpan Bound = TimeSpan.FromSeconds(60);

    /// <summary>Fills the first block. The request is sent before this returns.</summary>
    public static Task<BlockStatus> FillAsync(this IBlockDevice disk, byte pattern) =>
        disk.WriteAsync(0, Enumerable.Repeat(pattern, BlockBytes).ToArray()).BoundedAsync();

    public static async Task ShouldHoldAsync(this IBlockDevice disk, byte pattern)
    {
        byte[] block = new byte[BlockBytes];
        (await disk.ReadAsync(0, block).BoundedAsync()).ShouldBe(BlockStatus.Ok);
        block.Distinct().ShouldHaveSingleItem().ShouldBe(pattern);
    }

    /// <summary>Also leaves the thread that completed the request.</summary>
    public static async Task<BlockStatus> BoundedAsync(this ValueTask<BlockStatus> request) =>
        await request.AsTask().WaitAsync(Bound).ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
}
