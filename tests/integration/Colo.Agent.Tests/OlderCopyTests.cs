using Colo.Contracts;
using Colo.Testing;
using Grpc.Core;
using static Colo.Agent.Tests.AgentPair;

namespace Colo.Agent.Tests;

/// <summary>The record names nodes. A node may come back with an older copy than the one that was in sync there.</summary>
[Trait("Run", "rare")]
public class OlderCopyTests
{
    [Fact]
    public async Task A_copy_that_was_replaced_while_its_pool_was_not_mounted_does_not_serve()
    {
        await using AgentPair pair = await AgentPair.StartAsync();
        string uid = await OlderCopyOnBAsync(pair);
        CheckPromotionRequest candidate = new() { Volume = Ref(uid, 2), RecoveryPoint = RecoveryPoint.LatestWrite };
        RpcException refused = await Should.ThrowAsync<RpcException>(async () => await pair.B.Client.CheckPromotionAsync(candidate));
        refused.Status.Detail.ShouldContain("this is an older copy");

        // Even if the record already names it.
        long term = pair.RecordTakeover(uid, SecondaryState.InSync);
        await IsRefusedAsync(pair, uid, term);
        pair.Record(uid).SecondaryState.ShouldBe(SecondaryState.InSync, "a can take over again");

        await pair.A.StartAsync();
        candidate.Volume.Term = term + 1;
        await pair.A.Client.CheckPromotionAsync(candidate);
        await pair.A.Client.PrepareAsync(Request(uid, pair.RecordTakeover(uid), Role.Primary));
        await Guest.ExpectAsync(pair.A.GuestUri(uid), 0x52, "0", "64k");
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task An_older_copy_serves_if_a_user_accepts_it(bool wasOnlyChecked)
    {
        await using AgentPair pair = await AgentPair.StartAsync();
        string uid = await OlderCopyOnBAsync(pair);
        CheckPromotionRequest candidate = new() { Volume = Ref(uid, 2), RecoveryPoint = RecoveryPoint.LatestWrite };
        StopRequest takeOver = new() { Volume = Ref(uid, pair.RecordTakeover(uid)), Failover = true };
        await (wasOnlyChecked
            ? Should.ThrowAsync<RpcException>(async () => await pair.B.Client.CheckPromotionAsync(candidate))
            : IsRefusedAsync(pair, uid, takeOver.Volume.Term));
        await pair.B.TerminateAsync();
        await File.WriteAllTextAsync(Path.Combine(Path.GetDirectoryName(pair.B.DiskPath(uid))!, "accept-disk"), uid);
        await pair.B.StartAsync();
        await pair.B.Client.StartAsync(new StartRequest { Volume = Ref(uid, 1), Resync = ResyncMode.None });
        await pair.B.Client.StopAsync(takeOver);
        await Guest.ExpectAsync(pair.B.GuestUri(uid), 0x51, "0", "64k");
    }

    [Fact]
    public async Task The_checkpoint_of_the_former_disk_is_not_mixed_into_an_accepted_one()
    {
        await using AgentPair pair = await AgentPair.StartAsync();
        string uid = await pair.CreateAsync("accepted");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x51, "0", "64k");
        await pair.A.TerminateAsync();
        await pair.B.TerminateAsync();
        await using (FileStream disk = File.OpenWrite(pair.B.DiskPath(uid)))
        {
            await disk.WriteAsync(Enumerable.Repeat((byte)0x52, 64 << 10).ToArray());
        }

        await File.WriteAllTextAsync(Path.Combine(Path.GetDirectoryName(pair.B.DiskPath(uid))!, "accept-disk"), uid);
        await pair.B.StartAsync();

        CheckPromotionRequest check = new()
        {
            Volume = Ref(uid, 2),
            RecoveryPoint = RecoveryPoint.LastCheckpoint,
            AcceptDataLoss = true,
        };
        (await Should.ThrowAsync<RpcException>(async () => await pair.B.Client.CheckPromotionAsync(check))).Status.Detail
            .ShouldContain("checkpoint");
    }

    private static async Task IsRefusedAsync(AgentPair pair, string uid, long term)
    {
        StopRequest takeOver = new() { Volume = Ref(uid, term), Failover = true };
        (await Should.ThrowAsync<RpcException>(async () => await pair.B.Client.StopAsync(takeOver))).Status.Detail
            .ShouldContain("this is an older copy");
        (await pair.B.StatusAsync(uid)).State.ShouldBe(ReplicaState.Faulted, "so that the control plane looks for another copy");
    }

    /// <summary>
    /// While b's pool was not mounted, b got a new copy, which has 0x52. Now a is dead, and b has its old pool, with 0x51.
    /// </summary>
    private static async Task<string> OlderCopyOnBAsync(AgentPair pair)
    {
        string uid = await pair.CreateAsync("older");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x51, "0", "64k");
        string replica = Path.GetDirectoryName(pair.B.DiskPath(uid))!;
        string unmounted = Path.Combine(Path.GetDirectoryName(pair.ArbiterDirectory)!, "unmounted");
        await pair.B.TerminateAsync();
        Directory.Move(replica, unmounted);
        await pair.B.StartAsync();
        await pair.A.Client.DetachSecondaryAsync(new DetachSecondaryRequest { Volume = Ref(uid, 1) });
        await pair.B.Client.PrepareAsync(Request(uid, 1, Role.Secondary));
        await pair.B.Client.StartAsync(new StartRequest { Volume = Ref(uid, 1) });
        await pair.A.Client.AttachSecondaryAsync(new AttachSecondaryRequest { Volume = Ref(uid, 1), Peer = pair.PeerB, Wait = true });
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x52, "0", "64k");
        pair.Record(uid).SecondaryState.ShouldBe(SecondaryState.InSync);

        await pair.A.KillAsync();
        await pair.B.TerminateAsync();
        Directory.Delete(replica, recursive: true);
        Directory.Move(unmounted, replica);
        Directory.Delete(pair.B.BufferDirectory, recursive: true); // the node was off: nothing in memory tells the copies apart
        await pair.B.StartAsync();
        return uid;
    }
}
