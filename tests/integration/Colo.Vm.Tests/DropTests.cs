using Colo.Contracts;
using Colo.Nbd.Server;
using Colo.Testing;

namespace Colo.Vm.Tests;

/// <summary>FollowerTests of the agent show what the export UID/drop@T does. These tests show that the keeper uses it.</summary>
public sealed class DropTests
{
    /// <summary>A keeper that starts in the state Running has restarted after the lockstep.</summary>
    [Theory, InlineData(VmState.Isolated), InlineData(VmState.Running)]
    public async Task A_keeper_drops_the_former_secondary_on_a_disk_that_is_unavailable_at_first(VmState state)
    {
        LateAgent agent = new();

        VmReport report = await ScriptedQemu.RunUntilFailedAsync(
            new() { State = state, SecondaryToken = 2 }, command => ($"\"return\": {ResultOf(command)}", null), agent);

        agent.Opened.ShouldBe("u1/drop@2", report.Message);

        // The panic ends the test.
        string ResultOf(string command) => command switch
        {
            "query-yank" or "qom-list" or "query-chardev" => "[]",
            "query-status" => $$"""{"status": "{{(agent.Opened is null ? "running" : "guest-panicked")}}"}""",
            _ => "{}",
        };
    }

    private sealed class LateAgent : INbdExportProvider
    {
        private int refusalsLeft = 4;

        public string? Opened { get; private set; }

        public ValueTask<IReadOnlyList<NbdExport>> ListAsync(NbdPeer peer, CancellationToken cancellationToken) => new([]);

        public ValueTask<NbdExportAnswer> FindAsync(string name, NbdPeer peer, CancellationToken cancellationToken) =>
            new(Interlocked.Decrement(ref refusalsLeft) >= 0
                ? NbdExportAnswer.Unavailable("the volume has no primary yet")
                : NbdExportAnswer.Serve(new(Opened = name, new MemoryDisk(0))));
    }
}
