using System.Collections.Concurrent;
using Colo.Nbd.Server;
using Colo.Nbd.Wire;
using Colo.Testing;

namespace Colo.Nbd.Tests.Server;

/// <summary>A client is killed with requests under way, and another one uses the same export.</summary>
public sealed class SuccessorTests
{
    private const int Size = 1 << 20;

    private static readonly byte[] Old = [.. Enumerable.Repeat((byte)1, 512)];
    private static readonly byte[] New = [.. Enumerable.Repeat((byte)2, 512)];

    [Fact]
    public async Task The_first_request_of_a_new_client_waits_for_those_of_one_that_was_killed()
    {
        await using Scene scene = await Scene.StartAsync(maxRequestsInFlight: 256);
        scene.Former.Request(NbdCommand.Write, 1, 0, 512, payload: Old);
        await scene.Begun.Task;
        RawClient next = await scene.KillFormerAndWriteAsync(offset: 0);
        scene.ShouldHold(0, New);
        next.ReadDisk(0, 512).ShouldBe(New);
    }

    [Fact]
    public async Task What_a_killed_client_had_sent_and_the_server_had_not_begun_is_dropped()
    {
        await using Scene scene = await Scene.StartAsync(maxRequestsInFlight: 1);
        scene.Former.Request(NbdCommand.Write, 1, 0, 512, payload: Old);
        scene.Former.Request(NbdCommand.Write, 2, 512, 512, payload: Old);
        scene.Former.Request(NbdCommand.Write, 3, 1024, 512, payload: Old);
        await scene.Begun.Task;
        await scene.KillFormerAndWriteAsync(offset: 512);
        scene.ShouldHold(512, New);
        scene.ShouldHold(1024, new byte[512]);
    }

    /// <summary>A disk that holds the first write until it is told to go on, and a client that has opened it.</summary>
    private sealed class Scene : IAsyncDisposable
    {
        private readonly TaskCompletionSource goOn = new();
        private readonly SeenThreads threads = new();
        private ServerFixture server = null!;

        private Scene() => Disk = new(Size)
        {
            Gate = (op, offset) => op == "write" && offset == 0 && Begun.TrySetResult() ? goOn.Task : Task.CompletedTask,
        };

        public MemoryDisk Disk { get; }

        public TaskCompletionSource Begun { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public RawClient Former { get; private set; } = null!;

        public static async Task<Scene> StartAsync(int maxRequestsInFlight)
        {
            Scene scene = new();
            NbdServerOptions options = new() { BusyPoll = TimeSpan.Zero, MaxRequestsInFlight = maxRequestsInFlight, Threads = scene.threads };
            scene.server = await ServerFixture.StartAsync(scene.Disk, options);
            scene.Former = scene.server.Open();
            return scene;
        }

        /// <summary>The disk goes on as soon as the new client has its answer (it should not) or waits for the former one.</summary>
        public async Task<RawClient> KillFormerAndWriteAsync(int offset)
        {
            Former.Dispose();
            RawClient next = server.Open();
            next.Request(NbdCommand.Write, 9, (ulong)offset, 512, payload: New);
            await Eventually.TrueAsync(() => next.Socket.Available > 0 || threads.Waiting.Count == 2, "the new client's write is answered or waits");
            goOn.SetResult();
            next.ReadChunk(0).ShouldBeEquivalentTo(new Chunk(NbdReplyType.None, true, 9, 0, 0, []));
            await Eventually.TrueAsync(() => server.Server.ConnectionCount == 1, "the former connection has ended");
            return next;
        }

        public void ShouldHold(int offset, byte[] expected) => Disk.Content.Slice(offset, expected.Length).ToArray().ShouldBe(expected);

        public async ValueTask DisposeAsync() => await server.DisposeAsync();
    }

    /// <summary>Tells what the connections' threads have waited for so far: a connection for its requests, or one connection for another.</summary>
    private sealed class SeenThreads : ConnectionThreads
    {
        public ConcurrentDictionary<object, bool> Waiting { get; } = new(ReferenceEqualityComparer.Instance);

        public override void Wait(object gate)
        {
            Waiting[gate] = true;
            base.Wait(gate);
        }
    }
}
