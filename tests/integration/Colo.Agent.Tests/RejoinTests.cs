using Colo.Agent.Volumes;
using Colo.Contracts;
using Grpc.Core;
using static Colo.Agent.Tests.AgentPair;

namespace Colo.Agent.Tests;

/// <summary>A primary opens beside a secondary that is recorded as InSync.</summary>
[Trait("Run", "rare")]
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
    public async Task Neither_lost_marks_nor_a_secondary_that_closes_during_the_attach_change_what_a_resync_copies()
    {
        await using AgentPair pair = await StartAsync();
        string uid = await pair.CreateAsync("v");
        await pair.A.Client.DetachSecondaryAsync(new DetachSecondaryRequest { Volume = Ref(uid, 1) });
        string path = Path.Combine(Path.GetDirectoryName(pair.A.DiskPath(uid))!, "lineage.map");
        byte[] synced = await File.ReadAllBytesAsync(path);
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x11, "0", "64k");
        await pair.A.KillAsync();

        // The writeback of the marks has failed, and Linux has dropped their page.
        await using (FileStream map = File.OpenWrite(path))
        {
            map.Position = LineageMapFile.MapAt;
            await map.WriteAsync(synced.AsMemory(LineageMapFile.MapAt));
        }

        await pair.A.StartAsync();
        await Guest.ExpectAsync(pair.A.GuestUri(uid), 0x11, "0", "64k");
        await pair.B.Client.StartAsync(new StartRequest { Volume = Ref(uid, 1) });
        await using DelayingRelay relay = new(pair.B.ReplicationAddress)
        {
            BeforeConnection = earlier =>
                earlier == 1 ? pair.B.Client.ReleaseAsync(new ReleaseRequest { Volume = Ref(uid, 1) }).ResponseAsync : Task.CompletedTask,
        };
        (await Should.ThrowAsync<RpcException>(() => AttachAsync(new() { Node = "b", ReplicationAddress = relay.Address })))
            .Status.Detail.ShouldContain("the lineage of b cannot be read");
        (await pair.A.StatusAsync(uid)).BytesOutOfSync.ShouldBeLessThan(SizeBytes);

        await pair.B.Client.PrepareAsync(Request(uid, 1, Role.Secondary));
        await pair.B.Client.StartAsync(new StartRequest { Volume = Ref(uid, 1) });
        await AttachAsync(pair.PeerB);
        await Guest.ExpectDiskAsync(pair.B.DiskPath(uid), 0x11, "0", "64k");

        async Task AttachAsync(Peer peer) =>
            await pair.A.Client.AttachSecondaryAsync(new AttachSecondaryRequest { Volume = Ref(uid, 1), Peer = peer, Wait = true });
    }

    [Fact]
    public async Task The_former_primary_stays_in_sync_through_a_switchover()
    {
        await using AgentPair pair = await HostAsync("--peer-timeout", "1m");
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
