using Colo.Contracts;
using Grpc.Core;
using static Colo.Agent.Tests.AgentPair;

namespace Colo.Agent.Tests;

/// <summary>A primary opens beside a secondary that is recorded as InSync.</summary>
public class RejoinTests
{
    [Fact]
    public async Task A_restarted_primary_serves_although_the_disk_of_its_secondary_hangs()
    {
        await using AgentPair pair = await StartOnFaultyDisksAsync();
        string uid = await pair.CreateAsync("hung");
        await pair.A.KillAsync();
        Func<Task> heal = await pair.DiskOfB!.HangAsync();
        try
        {
            await pair.A.StartAsync();
            await Guest.WriteAsync(pair.A.GuestUri(uid), 0x11, "0", "4k");
        }
        finally
        {
            await heal();
        }

        pair.Record(uid).SecondaryState.ShouldBe(SecondaryState.Stale);
    }

    [Fact]
    public async Task A_disk_that_was_replaced_while_it_was_open_is_rejected_after_a_clean_close()
    {
        await using AgentPair pair = await StartAsync();
        string uid = await pair.CreateAsync("swapped");
        string disk = pair.A.DiskPath(uid);
        File.Move(disk, disk + ".moved");
        await File.WriteAllBytesAsync(disk, new byte[SizeBytes]);
        await pair.A.Client.ReleaseAsync(new ReleaseRequest { Volume = Ref(uid, 1) });

        RpcException refused =
            await Should.ThrowAsync<RpcException>(async () => await pair.A.Client.PrepareAsync(Request(uid, 1, Role.Primary)));

        refused.Status.Detail.ShouldContain("is another file");
    }

    [Fact]
    public async Task The_former_primary_stays_in_sync_through_a_switchover()
    {
        await using AgentPair pair = await StartAsync("--peer-timeout", "1m");
        string uid = await pair.CreateAsync("moved");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x11, "0", "4k");
        await pair.A.Client.ReleaseAsync(new ReleaseRequest { Volume = Ref(uid, 1) });
        long term = pair.RecordTakeover(uid, former: SecondaryState.InSync);
        long revision = pair.Record(uid).Revision;

        await pair.B.Client.StopAsync(new StopRequest { Volume = Ref(uid, term), Failover = true, WaitForSecondary = true });
        await pair.A.Client.PrepareAsync(Request(uid, term, Role.Secondary));
        await pair.A.Client.StartAsync(new StartRequest { Volume = Ref(uid, term) });
        await pair.B.Client.StartAsync(new StartRequest { Volume = Ref(uid, term), Peer = pair.PeerA });

        pair.Record(uid).SecondaryState.ShouldBe(SecondaryState.InSync);
        pair.Record(uid).Revision.ShouldBe(revision + 1, "only the new generation was recorded, and never Syncing");
        await Guest.WriteAsync(pair.B.GuestUri(uid), 0x12, "4k", "4k");
        await Guest.ExpectEqualAsync(pair.A.DiskPath(uid), pair.B.DiskPath(uid));
    }
}
