using Colo.Contracts;
using Colo.Testing;
using static Colo.Agent.Tests.AgentPair;

namespace Colo.Agent.Tests;

/// <summary>Concurrent calls on one volume, as after a timeout in the operator.</summary>
public sealed class OverlappingCallsTests
{
    [Fact, Trait("Run", "rare")]
    public async Task A_replica_that_is_prepared_while_its_release_is_under_way_is_served_and_reported()
    {
        await using AgentPair pair = await StartAsync("--peer-timeout", "5m", "--shutdown-timeout", "5m");
        string uid = await pair.CreateAsync("overlap");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x21, "0", "64k");

        // The release waits for a write, and the write waits for the frozen secondary.
        await pair.B.SignalAsync("STOP");
        string journal = Path.Combine(pair.A.BufferDirectory, pair.A.Node, uid, "lineage.journal");
        long before = new FileInfo(journal).Length;
        Task<ToolResult> write = Guest.IoAsync(pair.A.GuestUri(uid), "write -P 0x22 1M 4k");
        await Eventually.TrueAsync(() => new FileInfo(journal).Length > before, "the primary has begun the write");
        Task<ReleaseReply> release = pair.A.Client.ReleaseAsync(new ReleaseRequest { Volume = Ref(uid, 1) }).ResponseAsync;
        await Eventually.TrueAsync(() => !File.Exists(pair.A.GuestSocket(uid)), "the release has begun");
        Task<PrepareReply> prepare = pair.A.Client.PrepareAsync(Request(uid, 1, Role.Primary)).ResponseAsync;
        release.IsCompleted.ShouldBeFalse();
        await pair.B.SignalAsync("CONT");
        await write;
        await release;
        await prepare;

        (await pair.A.StatusAsync(uid)).Role.ShouldBe(Role.Primary);
        (await pair.A.Client.PrepareAsync(Request(uid, 1, Role.Primary))).Created.ShouldBeFalse();
        await Guest.ExpectAsync(pair.A.GuestUri(uid), 0x21, "0", "64k");
    }
}
