using System.Collections.Concurrent;
using Colo.Nbd.Server;
using Colo.Nbd.Wire;
using Colo.Testing;

namespace Colo.Nbd.Tests.Server;

/// <summary>A client is killed with requests in flight, and another one uses the same export.</summary>
public sealed class SuccessorTests
{
    private const int Size = 1 << 20;

    private static readonly byte[] Old = [.. Enumerable.Repeat((byte)1, 512)];
    private static readonly byte[] New = [.. Enumerable.Repeat((byte)2, 512)];

    [Fact]
    public async Task The_first_request_of_a_new_client_waits_for_those_of_one_that_was_killed()
    {
        await using Fixture scene = await Fixture.StartAsync(maxRequestsInFlight: 256);
        scene.Former.Request(NbdCommand.Write, 1, 0, 512, payload: Old);
        await scene.Begun.Task;
        RawClient next = await scene.KillFormerAndWriteAsync(offset: 0);
        scene.ShouldHold(0, New);
        next.ReadDisk(0, 512).ShouldBe(New);
    }

    [Fact]
    public async Task Unstarted_requests_of_a_killed_client_are_dropped()
    {
        await using Fixture scene = await Fixture.StartAsync(maxRequestsInFlight: 1);
        scene.Former.Request(NbdCommand.Write, 1, 0, 512, payload: Old);
        scene.Former.Request(NbdCommand.Write, 2, 512, 512, payload: Old);
        scene.Former.Request(NbdCommand.Write, 3, 1024, 512, payload: Old);
        await scene.Begun.Task;
        await scene.KillFormerAndWriteAsync(offset: 512);
        scene.ShouldHold(512, New);
        scene.ShouldHold(1024, new byte[512]);
    }

    [Fact]
    public async Task The_first_write_of_a_standby_waits_for_a_client_that_was_killed_after_its_first_read()
    {
        await using Fixture scene = await Fixture.StartAsync(maxRequestsInFlight: 256);
        RawClient standby = scene.Open();
        standby.ReadDisk(0, 512);
        scene.Former.Request(NbdCommand.Write, 1, 0, 512, payload: Old);
        await scene.Begun.Task;
        await scene.KillFormerAndWriteAsync(offset: 0, standby);
        scene.ShouldHold(0, New);
    }

    /// <summary>A disk that blocks its first write until released, and a connected client.</summary>
    private sealed class Fixture : IAsyncDisposable
    {
        private readonly TaskCompletionSource goOn = new();
        private readonly RecordingThreads threads = new();
        private ServerFixture server = null!;

        private Fixture() => Disk = new(Size)
        {
            Gate = (op, offset) => op == "write" && offset == 0 && Begun.TrySetResult() ? goOn.Task : Task.CompletedTask,
        };

        public MemoryDisk Disk { get; }

        public TaskCompletionSource Begun { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public RawClient Former { get; private set; } = null!;

        public static async Task<Fixture> StartAsync(int maxRequestsInFlight)
        {
            Fixture scene = new();
            NbdServerOptions options =
                new() { BusyPoll = TimeSpan.Zero, MaxRequestsInFlight = maxRequestsInFlight, Threads = scene.threads };
            scene.server = await ServerFixture.StartAsync(scene.Disk, options);
            scene.Former = scene.server.Open();
            return scene;
        }

        public RawClient Open() => server.Open();

        /// <summary>Releases the disk when the new client waits for the old one, or wrongly gets its reply.</summary>
        public async Task<RawClient> KillFormerAndWriteAsync(int offset, RawClient? standby = null)
        {
            Former.Dispose();
            RawClient next = standby ?? Open();
            next.Request(NbdCommand.Write, 9, (ulong)offset, 512, payload: New);
            await Eventually.TrueAsync(
                () => next.Socket.Available > 0 || threads.Waiting.Count == 2, "the new client's write is answered or waits");
            goOn.SetResult();
            next.ReadChunk(0).ShouldBeEquivalentTo(new Chunk(NbdReplyType.None, true, 9, 0, 0, []));
            await Eventually.TrueAsync(() => server.Server.ConnectionCount == 1, "the former connection has ended");
            return next;
        }

        public void ShouldHold(int offset, byte[] expected) => Disk.Content.Slice(offset, expected.Length).ToArray().ShouldBe(expected);

        public async ValueTask DisposeAsync() => await server.DisposeAsync();
    }

    /// <summary>Records whether connection threads have waited for their requests or for another connection.</summary>
    private sealed class RecordingThreads : ConnectionThreads
    {
        public ConcurrentDictionary<object, bool> Waiting { get; } = new(ReferenceEqualityComparer.Instance);

        public override void Wait(object gate)
        {
            Waiting[gate] = true;
            base.Wait(gate);
        }
    }
}
