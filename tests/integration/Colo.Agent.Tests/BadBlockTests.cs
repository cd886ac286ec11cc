using Colo.Agent.Tests.Fronts;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Nbd.Client;
using Colo.Testing;
using Grpc.Core;
using static Colo.Agent.Tests.AgentPair;

namespace Colo.Agent.Tests;

/// <summary>One file fails with EIO, while the rest of its pool works.</summary>
[Trait("Run", "rare")]
public sealed class BadBlockTests
{
    [Theory]
    [InlineData("lineage.state", false)]
    [InlineData("lineage.map", false)]
    [InlineData("lineage.map", true)]
    public async Task A_primary_with_a_bad_lineage_file_serves_degraded_and_resyncs_every_write(string file, bool breaksWhileDegraded)
    {
        await using AgentPair pair = await StartOnFaultyDisksAsync();
        string uid = await pair.CreateAsync("bad");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x11, "0", "64k");
        if (!breaksWhileDegraded)
        {
            pair.DiskOfA!.BreakFile(FileOf(pair.A, uid, file));
        }

        await pair.B.KillAsync();
        await Eventually.TrueAsync(async () => (await pair.A.StatusAsync(uid)).State == ReplicaState.Degraded, "a serves alone");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x22, "1M", "64k");
        if (breaksWhileDegraded)
        {
            pair.DiskOfA!.BreakFile(FileOf(pair.A, uid, file));
        }

        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x33, "2M", "64k");

        // The next process knows only what the files say.
        await pair.A.KillAsync();
        await Task.WhenAll(pair.A.StartAsync(), pair.B.StartAsync());
        await pair.B.Client.StartAsync(new StartRequest { Volume = Ref(uid, 1) });
        await pair.A.Client.AttachSecondaryAsync(new AttachSecondaryRequest { Volume = Ref(uid, 1), Peer = pair.PeerB, Wait = true });
        await Guest.ExpectDiskAsync(pair.B.DiskPath(uid), 0x22, "1M", "64k");
        await Guest.ExpectEqualAsync(pair.A.DiskPath(uid), pair.B.DiskPath(uid));
    }

    [Theory]
    [InlineData("lineage.state")]
    [InlineData("lineage.map")]
    public async Task A_primary_that_cannot_replace_a_bad_lineage_file_leaves_the_secondary_in_sync(string file)
    {
        await using AgentPair pair = await StartOnFaultyDisksAsync();
        string uid = await pair.CreateAsync("kept");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x11, "0", "64k");
        Action heal = pair.DiskOfA!.BreakFilesNamed(file);

        // The map is written only if a write is in flight.
        await using NbdClientDevice guest = await NbdClient.ConnectAsync(pair.A.GuestUri(uid));
        await pair.B.SignalAsync("STOP");
        Task<BlockStatus> write = guest.FillAsync(0x22);
        await Eventually.TrueAsync(async () => (await pair.A.StatusAsync(uid)).SuspendedReason.Contains(file), "a names the file");
        await pair.B.KillAsync();
        pair.Record(uid).SecondaryState.ShouldBe(SecondaryState.InSync);

        heal();
        (await write).ShouldBe(BlockStatus.Ok);
        pair.Record(uid).SecondaryState.ShouldBe(SecondaryState.Stale);
    }

    [Fact]
    public async Task A_late_delete_during_an_IO_error_of_the_state_file_fails_and_keeps_the_copy()
    {
        await using AgentPair pair = await StartOnFaultyDisksAsync();
        string uid = await pair.CreateAsync("late");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x11, "0", "64k");
        await pair.A.KillAsync();
        Action heal = pair.DiskOfA!.BreakFile(FileOf(pair.A, uid, "replica.state"));
        await pair.A.StartAsync();

        DeleteRequest late = new() { Volume = Ref(uid, 1), RecordRevision = 1 };
        RpcException failed = await Should.ThrowAsync<RpcException>(async () => await pair.A.Client.DeleteAsync(late));
        failed.StatusCode.ShouldBe(StatusCode.Aborted, failed.Status.Detail);
        failed.Status.Detail.ShouldContain("can be retried");

        heal();
        await pair.A.Client.PrepareAsync(Request(uid, 1, Role.Primary));
        await Guest.ExpectAsync(pair.A.GuestUri(uid), 0x11, "0", "64k");
    }

    [Theory]
    [InlineData(RequestFlags.None)]
    [InlineData(RequestFlags.ForceUnitAccess)]
    public async Task A_guest_gets_no_error_for_a_small_write_that_the_primarys_disk_fails_once(RequestFlags flags)
    {
        // Only an agent that can reach peers holds errors back.
        await using AgentPair pair = await StartOnFaultyDisksAsync("--peer-address", "c=127.0.0.1:1");
        string uid = await pair.CreateAsync("sector");
        await using NbdClientDevice guest = await NbdClient.ConnectAsync(pair.A.GuestUri(uid));
        pair.DiskOfA!.FailNextWriteOf("disk.raw");

        (await guest.WriteAsync(512, Enumerable.Repeat<byte>(0x11, 512).ToArray(), flags)).ShouldBe(BlockStatus.Ok);

        (await guest.FlushAsync()).ShouldBe(BlockStatus.Ok);
        (await pair.A.StatusAsync(uid)).Error.Message.ShouldContain("on the primary disk");
        await Guest.ExpectDiskAsync(pair.A.DiskPath(uid), 0x11, "512", "512");
        await Guest.ExpectEqualAsync(pair.A.DiskPath(uid), pair.B.DiskPath(uid));
    }

    private static string FileOf(AgentUnderTest agent, string uid, string name) =>
        Path.Combine(Path.GetDirectoryName(agent.DiskPath(uid))!, name);
}
