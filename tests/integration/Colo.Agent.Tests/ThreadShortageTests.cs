using Colo.Agent.Options;
using Colo.Agent.Pools;
using Colo.Agent.Tests.Fronts;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Nbd.Client;
using Colo.Testing;
using Microsoft.Extensions.Logging.Abstractions;

namespace Colo.Agent.Tests;

[Trait("Run", "rare")]
public sealed class ThreadShortageTests
{
    [Fact]
    public async Task A_pool_probe_that_gets_no_thread_is_repeated()
    {
        using TempDirectory pool = new(onTmpfs: true);
        AgentOptions options = new() { NodeName = "n", Pools = new() { ["default"] = pool.Path } };
        using PoolProbe probe = new(options, NullLogger<PoolProbe>.Instance) { Scheduler = new FailsOnce() };

        await probe.StartAsync(CancellationToken.None);

        await Eventually.TrueAsync(() => probe.IsHealthy, "the second probe runs");
        await probe.StopAsync(CancellationToken.None);
    }

    [Fact]
    public async Task Requests_that_get_no_thread_at_first_succeed_and_their_disk_can_be_closed()
    {
        const string Uid = "threads";
        const int BlockBytes = 64 << 10;
        await using AgentPair pair = await AgentPair.StartOnFaultyDisksAsync();
        pair.CreateRecord(Uid);
        await pair.A.Client.PrepareAsync(AgentPair.Request(Uid, 1, Role.Primary));
        await using NbdClientDevice guest = await NbdClient.ConnectAsync(pair.A.GuestUri(Uid));
        (await guest.FillAsync(0x11)).ShouldBe(BlockStatus.Ok);
        byte[] content = new byte[32 * BlockBytes];

        await using (RunningTool strace = FailEverySecondThreadStart(pair.A))
        {
            await Eventually.TrueAsync(() => strace.Error.Contains("attached", StringComparison.Ordinal), "strace has attached");
            await Eventually.TrueAsync(
                async () =>
                {
                    Random.Shared.NextBytes(content);
                    BlockStatus[] answers = await Task.WhenAll(content.Chunk(BlockBytes)
                        .Select((block, i) => guest.WriteAsync(i * BlockBytes, block, RequestFlags.ForceUnitAccess).BoundedAsync()));
                    answers.ShouldAllBe(answer => answer == BlockStatus.Ok);
                    return strace.Error.Contains("INJECTED", StringComparison.Ordinal);
                },
                "the start of a thread has failed");
        }

        await pair.A.Client.ReleaseAsync(new() { Volume = AgentPair.Ref(Uid, 1) }, deadline: DateTime.UtcNow + Tool.DefaultTimeout);
        (await File.ReadAllBytesAsync(pair.A.DiskPath(Uid)))[..content.Length].ShouldBe(content);
    }

    /// <summary>Affects only the thread of the agent's one NBD connection. The runtime may exit if its own threads cannot start.</summary>
    private static RunningTool FailEverySecondThreadStart(AgentUnderTest agent) => RunningTool.Start("bash",
    [
        "-c",
        $"""
        thread=$(grep -lsxE 'nbd-[0-9]+' /proc/{agent.Pid}/task/*/comm | cut -d / -f 5)
        exec strace -p "$thread" -e trace=clone,clone3 -e inject=clone,clone3:error=EAGAIN:when=1+2
        """,
    ]);

    private sealed class FailsOnce : TaskScheduler
    {
        private int calls;

        protected override void QueueTask(Task task) =>
            TryExecuteTask(calls++ > 0 ? task : throw new InvalidOperationException("no thread"));

        protected override bool TryExecuteTaskInline(Task task, bool taskWasPreviouslyQueued) => false;

        protected override IEnumerable<Task> GetScheduledTasks() => [];
    }
}
