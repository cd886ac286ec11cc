using Colo.Agent.Options;
using Colo.Agent.Pools;
using Colo.Testing;
using Microsoft.Extensions.Logging.Abstractions;

namespace Colo.Agent.Tests;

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

    private sealed class FailsOnce : TaskScheduler
    {
        private int calls;

        protected override void QueueTask(Task task) =>
            TryExecuteTask(calls++ > 0 ? task : throw new InvalidOperationException("no thread"));

        protected override bool TryExecuteTaskInline(Task task, bool taskWasPreviouslyQueued) => false;

        protected override IEnumerable<Task> GetScheduledTasks() => [];
    }
}
