using Colo.Agent.Volumes;
using Colo.Contracts;
using Colo.Replication;
using Colo.Testing;

namespace Colo.Agent.Tests.Fronts;

// The agent x runs in this process, so a test can raise a bug in it.
public sealed partial class GuestEndpointTests
{
    [Theory, InlineData(true, "x"), InlineData(false, "y")]
    public async Task A_bug_stops_and_reopens_a_primary_without_losing_a_write_or_the_secondary(bool isAssertion, string guestNode)
    {
        (string uid, string other) = (await nodes.CreateAsync("x", "y"), await nodes.CreateAsync("x", "y"));
        await using GuestWriter guest = GuestWriter.Start(UriOn(guestNode, uid), Load);
        await guest.WaitForWritesAsync(Writes);
        Replica replica = ReplicaOnX(uid);
        PrimaryReplica stopped = replica.Primary!.Replica;

        if (isAssertion)
        {
            Should.Throw<ReplicationException>(() => stopped.Tasks.Assert(false, "planted"));
        }
        else
        {
            stopped.Tasks.Own(Task.FromException(new InvalidOperationException("planted")));
        }

        replica.Status().Fault.ShouldContain("planted");
        (await stopped.WriteAsync(0, new byte[4096])).ShouldBe(Blocks.BlockStatus.Shutdown);
        ReplicaOnX(other).Status().State.ShouldBe(ReplicaState.Running);
        await guest.WaitForWritesAsync(Writes, "writes after the reopen");
        await guest.VerifyAsync();
        (replica.Status().Fault, nodes.Record(uid).SecondaryState).ShouldBe(("", SecondaryState.InSync));
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_bug_stops_and_reopens_a_secondary_while_the_primary_serves()
    {
        string uid = await nodes.CreateAsync("b", "x");
        await using GuestWriter guest = GuestWriter.Start(UriOn("b", uid), Load);
        await guest.WaitForWritesAsync(Writes);
        Replica replica = ReplicaOnX(uid);

        replica.Tasks!.Own(Task.FromException(new InvalidOperationException("planted")));

        replica.Status().Fault.ShouldContain("planted");
        await guest.WaitForWritesAsync(Writes, "writes without the secondary");
        await Eventually.TrueAsync(() => replica.Status().State == ReplicaState.Prepared, "the secondary is reopened");
        await nodes.AttachAsync(uid);
        await guest.VerifyAsync();
        await Guest.ExpectEqualAsync(nodes.B.DiskPath(uid), replica.Status().DiskPath);
    }

    [Fact]
    public async Task A_call_for_snapshots_that_overlaps_a_switchover_does_not_keep_the_former_primary_locked()
    {
        string uid = await nodes.CreateAsync("x", "y");
        ReplicaRegistry registry = nodes.User("x").Service<ReplicaRegistry>();
        Replica found = ReplicaOnX(uid);
        ReplicaSpec spec = found.Spec!;
        await registry.ReleaseAsync(AgentPair.Ref(uid, 1), CancellationToken.None);

        await Task.WhenAny(found.SnapshotsAsync(CancellationToken.None));

        (await registry.PrepareAsync(spec, CreatePolicy.MustExist, CancellationToken.None)).Status.Fault.ShouldBeEmpty();
        GC.KeepAlive(found);
    }

    private Replica ReplicaOnX(string uid) => nodes.User("x").Service<ReplicaRegistry>().Replicas().Single(r => r.Uid == uid);
}
