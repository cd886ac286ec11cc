using Colo.Contracts;
using Colo.Testing;
using Grpc.Core;
using static Colo.Agent.Tests.AgentPair;

namespace Colo.Agent.Tests;

/// <summary>strace makes system calls on one path fail. The error names the file, and other volumes are not affected.</summary>
[Trait("Run", "rare")]
public sealed class FailingFilesTests : IDisposable
{
    private readonly TempDirectory directory = new(onTmpfs: true);

    public void Dispose() => directory.Dispose();

    [Fact]
    public async Task A_failed_sync_of_the_state_directory_is_an_IO_error_and_the_call_can_be_retried()
    {
        await using AgentUnderTest agent = await StartAsync("pool/v", "fsync:error=EIO");
        RpcException told = await Should.ThrowAsync<RpcException>(async () => await PrepareAsync(agent, "v", Role.Primary));
        told.StatusCode.ShouldBe(StatusCode.Aborted, told.Status.Detail);
        told.Status.Detail.ShouldContain("directory cannot be synced");
        told.Status.Detail.ShouldContain("can be retried");
        await PrepareAsync(agent, "w", Role.Primary);
        await Guest.WriteAsync(agent.GuestUri("w"), 0x11, "0", "64k");
        await HealAsync(agent);
        await PrepareAsync(agent, "v", Role.Primary);
        await Guest.WriteAsync(agent.GuestUri("v"), 0x11, "0", "64k");
        agent.Log.ShouldNotContain("Damaged");
    }

    [Fact]
    public async Task Start_names_a_buffer_that_cannot_be_created_and_can_be_retried()
    {
        await using AgentUnderTest agent = await StartAsync("mem/a/v/hidden-1.qcow2.new", "pwrite64,pwritev,pwritev2:error=ENOSPC");
        await PrepareAsync(agent, "v", Role.Secondary);
        await PrepareAsync(agent, "w", Role.Secondary);
        RpcException told = await Should.ThrowAsync<RpcException>(async () => await StartCallAsync(agent, "v"));
        told.StatusCode.ShouldBe(StatusCode.Aborted, told.Status.Detail);
        told.Status.Detail.ShouldContain("hidden-1.qcow2");
        await StartCallAsync(agent, "w");
        await HealAsync(agent);
        await StartCallAsync(agent, "v");
        (await agent.StatusAsync("v")).State.ShouldBe(ReplicaState.Running);
    }

    [Theory]
    [InlineData("fdatasync:error=EIO", StatusCode.FailedPrecondition, "a flush failed")]
    [InlineData("fdatasync:delay_enter=4s", StatusCode.Unavailable, "a flush timed out after 2 s")]
    public async Task A_secondary_whose_disk_cannot_be_flushed_is_refused_as_candidate(string fault, StatusCode code, string reason)
    {
        await using AgentUnderTest agent = await StartAsync("pool/v/disk.raw", fault, "--shutdown-timeout", "2s");
        foreach (string uid in new[] { "v", "w" })
        {
            await PrepareAsync(agent, uid, Role.Secondary);
            await StartCallAsync(agent, uid);
        }

        await agent.Client.CheckPromotionAsync(Candidate("w"));
        RpcException refused = await Should.ThrowAsync<RpcException>(async () => await agent.Client.CheckPromotionAsync(Candidate("v")));
        refused.StatusCode.ShouldBe(code, refused.Status.Detail);
        refused.Status.Detail.ShouldContain(agent.DiskPath("v"));
        refused.Status.Detail.ShouldContain(reason);

        static CheckPromotionRequest Candidate(string uid) =>
            new() { Volume = Ref(uid, 2), RecoveryPoint = RecoveryPoint.LatestWrite };
    }

    [Fact]
    public async Task A_degraded_primary_that_died_in_a_failing_flush_fails_the_next_flush_of_its_guest()
    {
        await using AgentUnderTest agent = await StartAsync("pool/v/disk.raw", "syncfs:error=EIO");
        await PrepareAsync(agent, "v", Role.Primary);
        await Guest.WriteAsync(agent.GuestUri("v"), 0x11, "0", "4k");

        await agent.KillInFlushAsync("v");
        await agent.StartAsync();
        await PrepareAsync(agent, "v", Role.Primary);

        (await Guest.IoAsync(agent.GuestUri("v"), "write 1M 4k", "flush")).ExitCode.ShouldBe(1);
        await Guest.WriteAsync(agent.GuestUri("v"), 0x12, "0", "4k");
    }

    /// <summary>Ends the tracer, and with it the faults; the agent goes on.</summary>
    private static async Task HealAsync(AgentUnderTest agent)
    {
        (await Tool.RunAsync("/bin/kill", "-TERM", Tracer())).EnsureSuccess();
        await Eventually.TrueAsync(() => Tracer() == "0", "strace has detached");

        string Tracer() =>
            File.ReadLines($"/proc/{agent.Pid}/status").First(l => l.StartsWith("TracerPid:", StringComparison.Ordinal)).Split('\t')[1]
                .Trim();
    }

    private static async Task StartCallAsync(AgentUnderTest agent, string uid) =>
        await agent.Client.StartAsync(new StartRequest { Volume = Ref(uid, 1), Resync = ResyncMode.None });

    private async Task PrepareAsync(AgentUnderTest agent, string uid, Role role)
    {
        VolumeRecordFile record = new(directory.File("arbiter"), uid);
        if (record.Read() is null)
        {
            record.TryCreate(
                role == Role.Primary ? new(uid, 1, "a", "", SecondaryState.None) : new(uid, 1, "b", "a", SecondaryState.Syncing))
                .Done.ShouldBeTrue();
        }

        await agent.Client.PrepareAsync(Request(uid, 1, role));
    }

    /// <param name="path">Below the agent's own directory.</param>
    /// <param name="fault">As strace's inject has it.</param>
    /// <param name="extra">More arguments of the agent.</param>
    private Task<AgentUnderTest> StartAsync(string path, string fault, params string[] extra)
    {
        // -D: the agent is this process, and strace a child of it, so that signals go where they should; -I1: SIGTERM ends strace.
        string calls = fault[..fault.IndexOf(':', StringComparison.Ordinal)];
        return AgentUnderTest.StartUnderAsync(
            [
                "strace", "-I1", "-D", "-f", "-qq", "-o", "/dev/null", "-P", Path.Combine(directory.Path, "a", path),
                "-e", $"trace={calls}", "-e", $"inject={fault}",
            ],
            "a", directory.Path, directory.File("arbiter"), extra);
    }
}
