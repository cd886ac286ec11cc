using Colo.Contracts;
using Colo.Testing;
using static Colo.Agent.Tests.AgentPair;

namespace Colo.Agent.Tests;

/// <summary>Concurrent calls on one volume, as after a timeout in the operator.</summary>
public sealed class OverlappingCallsTests
{
    [Fact]
    public async Task A_replica_that_is_prepared_while_its_release_is_under_way_is_served_and_reported()
    {
        await using AgentPair pair = await StartAsync();
        string uid = await pair.CreateAsync("overlap");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x21, "0", "64k");

        // Only a disk with a connected guest is flushed at its release.
        await using RunningTool guest =
            RunningTool.Start("qemu-io", ["-r", "-f", "raw", "-c", "read 0 4k", "-c", "sleep 600000", pair.A.GuestUri(uid)]);
        await Eventually.TrueAsync(async () => (await pair.A.StatusAsync(uid)).Io.Read.Requests > 0, "a guest is connected");

        // The record cannot be changed, so the last flush of the release waits when the secondary is lost.
        string record = new VolumeRecordFile(pair.ArbiterDirectory, uid).Path;
        string good = await File.ReadAllTextAsync(record);
        await File.WriteAllTextAsync(record, "unreadable");
        await pair.B.KillAsync();
        await Eventually.TrueAsync(async () => (await pair.A.StatusAsync(uid)).Suspended, "the primary holds");
        Task<ReleaseReply> release = pair.A.Client.ReleaseAsync(new ReleaseRequest { Volume = Ref(uid, 1) }).ResponseAsync;
        await Eventually.TrueAsync(() => !File.Exists(pair.A.GuestSocket(uid)), "the release has begun");
        Task<PrepareReply> prepare = pair.A.Client.PrepareAsync(Request(uid, 1, Role.Primary)).ResponseAsync;
        release.IsCompleted.ShouldBeFalse();
        await File.WriteAllTextAsync(record, good);
        await release;
        await prepare;

        (await pair.A.StatusAsync(uid)).Role.ShouldBe(Role.Primary);
        (await pair.A.Client.PrepareAsync(Request(uid, 1, Role.Primary))).Created.ShouldBeFalse();
        await Guest.ExpectAsync(pair.A.GuestUri(uid), 0x21, "0", "64k");
    }
}
