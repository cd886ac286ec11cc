using Colo.Agent.Pools;
using Colo.Contracts;
using Colo.Testing;
using Grpc.Core;
using static Colo.Agent.Tests.AgentPair;

namespace Colo.Agent.Tests;

/// <summary>Damaged or replaced copies are set aside instead of deleted.</summary>
[Trait("Run", "rare")]
public sealed class SetAsideTests
{
    [Fact]
    public async Task A_secondary_with_a_damaged_state_is_set_aside_and_rebuilt_unless_it_is_in_sync()
    {
        await using AgentPair pair = await AgentPair.StartAsync();
        string uid = await pair.CreateAsync("damaged");
        await pair.B.KillAsync();
        FlipByte(Path.Combine(pair.B.PoolDirectory, uid, "replica.state"));
        await pair.B.StartAsync();
        (await pair.B.StatusAsync(uid)).State.ShouldBe(ReplicaState.Faulted);

        // The primary is idle and may not have noticed yet.
        await Eventually.TrueAsync(() => pair.Record(uid).SecondaryState == SecondaryState.Stale, "the record says Stale");
        PrepareReply prepared = await pair.B.Client.PrepareAsync(Request(uid, 1, Role.Secondary));

        prepared.Created.ShouldBeTrue();
        File.Exists(Path.Combine(Directory.GetDirectories(Path.Combine(pair.B.PoolDirectory, ".set-aside")).ShouldHaveSingleItem(),
            "disk.raw")).ShouldBeTrue();
    }

    [Fact]
    public async Task A_damaged_primary_is_neither_set_aside_by_a_late_call_nor_deleted_while_the_volume_exists()
    {
        await using AgentPair pair = await AgentPair.StartAsync();
        string uid = await pair.CreateAsync("late");
        await pair.B.KillAsync();
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x11, "0", "64k");
        pair.Record(uid).SecondaryState.ShouldBe(SecondaryState.Stale);
        await pair.A.KillAsync();
        FlipByte(Path.Combine(pair.A.PoolDirectory, uid, "replica.state"));
        await pair.A.StartAsync();

        // A control plane that was paused still takes this node for the secondary.
        await Should.ThrowAsync<RpcException>(async () => await pair.A.Client.PrepareAsync(Request(uid, 1, Role.Secondary)));
        File.Exists(pair.A.DiskPath(uid)).ShouldBeTrue();

        await pair.A.Client.DeleteAsync(new DeleteRequest { Volume = Ref(uid, 1), RecordRevision = 1 });
        string kept = Directory.GetDirectories(Path.Combine(pair.A.PoolDirectory, ".set-aside")).ShouldHaveSingleItem();
        await Guest.ExpectDiskAsync(Path.Combine(kept, "disk.raw"), 0x11, "0", "64k");
    }

    [Fact]
    public async Task A_damaged_secondary_is_set_aside_and_not_deleted_before_a_rebuild()
    {
        await using AgentPair pair = await AgentPair.StartAsync();
        string uid = await pair.CreateAsync("refused");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x11, "0", "64k");
        await pair.B.KillAsync();
        string disk = pair.B.DiskPath(uid);
        File.Copy(disk, disk + ".copy");
        File.Move(disk + ".copy", disk, overwrite: true);
        await pair.B.StartAsync();
        (await pair.B.StatusAsync(uid)).State.ShouldBe(ReplicaState.Faulted);
        await Eventually.TrueAsync(() => pair.Record(uid).SecondaryState == SecondaryState.Stale, "the record says Stale");

        await pair.B.Client.DeleteAsync(new DeleteRequest { Volume = Ref(uid, 1), RecordRevision = pair.Record(uid).Revision });

        File.Exists(disk).ShouldBeFalse();
        string kept = Directory.GetDirectories(Path.Combine(pair.B.PoolDirectory, ".set-aside")).ShouldHaveSingleItem();
        await Guest.ExpectDiskAsync(Path.Combine(kept, "disk.raw"), 0x11, "0", "64k");
        SetAsideReplicas.Clean(pair.B.PoolDirectory, DateTimeOffset.UtcNow, () => true).ShouldBe([kept], "it has no writes of its own");
    }

    [Theory]
    [InlineData("replica.state")]
    [InlineData("lineage.state")]
    public async Task A_damaged_copy_with_writes_of_its_own_never_expires(string damaged)
    {
        await using AgentPair pair = await AgentPair.StartAsync();
        string uid = await pair.CreateAsync("own");
        await pair.B.KillAsync();
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x11, "0", "64k");
        await pair.A.KillAsync();
        long term = pair.RecordTakeover(uid);
        await File.WriteAllTextAsync(Path.Combine(pair.A.PoolDirectory, uid, damaged), "damaged", TestContext.Current.CancellationToken);
        await pair.A.StartAsync();

        await pair.A.Client.DeleteAsync(new DeleteRequest { Volume = Ref(uid, term), RecordRevision = pair.Record(uid).Revision });

        SetAsideReplicas.Clean(pair.A.PoolDirectory, DateTimeOffset.UtcNow + SetAsideReplicas.Retention, () => true).ShouldBeEmpty();
        string kept = Directory.GetDirectories(Path.Combine(pair.A.PoolDirectory, ".set-aside")).ShouldHaveSingleItem();
        await Guest.ExpectDiskAsync(Path.Combine(kept, "disk.raw"), 0x11, "0", "64k");
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task A_former_primary_that_served_degraded_is_kept_aside_if_another_node_takes_its_place(bool canBeOpened)
    {
        await using AgentPair pair = await AgentPair.StartAsync();
        string uid = await pair.CreateAsync("replaced");
        await pair.B.KillAsync();
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x11, "0", "64k");
        VolumeRecord record = pair.Record(uid);
        new VolumeRecordFile(pair.ArbiterDirectory, uid)
            .TryReplace(record, record with { Term = 2, Primary = "b", Secondary = "c", SecondaryState = SecondaryState.InSync }).Done
            .ShouldBeTrue();
        await Eventually.TrueAsync(
            async () => (await pair.A.StatusAsync(uid)).State == ReplicaState.Fenced, "a knows that its term is over");
        if (!canBeOpened)
        {
            await pair.A.KillAsync();
            File.Delete(Path.Combine(pair.A.PoolDirectory, uid, "lineage.state"));
            await pair.A.StartAsync();
        }

        await pair.A.Client.DeleteAsync(new DeleteRequest { Volume = Ref(uid, 2), RecordRevision = pair.Record(uid).Revision });

        File.Exists(pair.A.DiskPath(uid)).ShouldBeFalse();
        SetAsideReplicas.Clean(pair.A.PoolDirectory, DateTimeOffset.UtcNow, () => true).ShouldBeEmpty("no failover was forced");
        string kept = Directory.GetDirectories(Path.Combine(pair.A.PoolDirectory, ".set-aside")).ShouldHaveSingleItem();
        await Guest.ExpectDiskAsync(Path.Combine(kept, "disk.raw"), 0x11, "0", "64k");
    }

    [Fact]
    public async Task A_former_secondary_is_kept_aside_if_the_control_plane_asks_for_it()
    {
        await using AgentPair pair = await AgentPair.StartAsync();
        string uid = await pair.CreateAsync("moved");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x11, "0", "64k");
        await pair.A.Client.DetachSecondaryAsync(new DetachSecondaryRequest { Volume = Ref(uid, 1) });
        VolumeRecord record = pair.Record(uid);
        new VolumeRecordFile(pair.ArbiterDirectory, uid).TryReplace(record, record with { Secondary = "c" }).Done.ShouldBeTrue();

        await pair.B.Client.DeleteAsync(
            new DeleteRequest { Volume = Ref(uid, 1), RecordRevision = pair.Record(uid).Revision, SetAside = true });

        string kept = Directory.GetDirectories(Path.Combine(pair.B.PoolDirectory, ".set-aside")).ShouldHaveSingleItem();
        await Guest.ExpectDiskAsync(Path.Combine(kept, "disk.raw"), 0x11, "0", "64k");
    }

    [Fact]
    public async Task A_replica_that_was_released_is_deleted_with_its_volume()
    {
        await using AgentPair pair = await AgentPair.StartAsync();
        string uid = await pair.CreateAsync("released");
        await pair.A.Client.ReleaseAsync(new ReleaseRequest { Volume = Ref(uid, 1) });

        await pair.A.Client.DeleteAsync(new DeleteRequest { Volume = Ref(uid, 1), VolumeDeleted = true });

        Directory.Exists(Path.Combine(pair.A.PoolDirectory, uid)).ShouldBeFalse();
    }

    [Fact]
    public async Task A_damaged_primary_is_never_recreated()
    {
        await using AgentPair pair = await AgentPair.StartAsync();
        string uid = await pair.CreateAsync("damaged");
        await pair.A.KillAsync();
        FlipByte(Path.Combine(pair.A.PoolDirectory, uid, "replica.state"));
        await pair.A.StartAsync();

        RpcException refused = await Should.ThrowAsync<RpcException>(
            async () => await pair.A.Client.PrepareAsync(Request(uid, 1, Role.Primary)));

        refused.StatusCode.ShouldBe(StatusCode.DataLoss);
    }

    [Fact]
    public void A_set_aside_replica_is_deleted_after_its_retention_or_when_the_pool_needs_space()
    {
        using TempDirectory pool = new();
        DateTimeOffset now = DateTimeOffset.UtcNow;
        string old = Keep("old", now - SetAsideReplicas.Retention);
        string first = Keep("first", now - TimeSpan.FromHours(2));
        string second = Keep("second", now - TimeSpan.FromHours(1));

        SetAsideReplicas.Clean(pool.Path, now, () => false).ShouldBe([old]);
        SetAsideReplicas.Clean(pool.Path, now, () => Directory.Exists(first)).ShouldBe([first]);
        Directory.Exists(second).ShouldBeTrue();

        string Keep(string uid, DateTimeOffset at)
        {
            Directory.CreateDirectory(pool.File(uid));
            return SetAsideReplicas.Keep(pool.File(uid), uid, at);
        }
    }

    [Theory]
    [InlineData(8, 1000, false)]
    [InlineData(4, 1000, true)]
    [InlineData(4, 20, false)]
    public void A_pool_needs_space_only_if_it_is_nearly_full_and_its_replicas_may_outgrow_it(long freeMiB, long totalMiB, bool expected)
    {
        using TempDirectory pool = new(onTmpfs: true);
        Directory.CreateDirectory(pool.File("without-disk"));
        using (FileStream disk = File.Create(Path.Combine(Directory.CreateDirectory(pool.File("uid")).FullName, "disk.raw")))
        {
            disk.Write(new byte[4 << 20]);
            disk.SetLength(10 << 20);
        }

        SetAsideReplicas.NeedsSpace(pool.Path, provisionedBytes: 10 << 20, freeMiB << 20, totalMiB << 20).ShouldBe(expected);
    }

    [Fact]
    public void A_replica_set_aside_while_the_clock_was_wrong_is_kept_for_the_whole_retention()
    {
        using TempDirectory pool = new();
        Directory.CreateDirectory(pool.File("uid"));
        SetAsideReplicas.Keep(pool.File("uid"), "uid", DateTimeOffset.UnixEpoch);
        DateTimeOffset now = DateTimeOffset.UtcNow;
        SetAsideReplicas.Clean(pool.Path, now, () => false).ShouldBeEmpty();
        SetAsideReplicas.Clean(pool.Path, now + SetAsideReplicas.Retention - TimeSpan.FromMinutes(1), () => false).ShouldBeEmpty();
        SetAsideReplicas.Clean(pool.Path, now + SetAsideReplicas.Retention, () => false).Count().ShouldBe(1);
    }

    /// <summary>In both slots of the file.</summary>
    private static void FlipByte(string path)
    {
        byte[] content = File.ReadAllBytes(path);
        content[0] ^= 1;
        content[content.Length / 2] ^= 1;
        File.WriteAllBytes(path, content);
    }
}
