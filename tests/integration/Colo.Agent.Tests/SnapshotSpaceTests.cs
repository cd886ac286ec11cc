using Colo.Agent.Pools;
using Colo.Contracts;
using Colo.Testing;
using Grpc.Core;

namespace Colo.Agent.Tests;

/// <summary>Volumes of 16 MiB share a small pool.</summary>
public class SnapshotSpaceTests
{
    [Fact]
    public async Task Snapshots_that_run_out_of_room_stop_only_their_own_volume_until_one_is_deleted()
    {
        await using AgentPair pair = await AgentPair.StartPatientOnFaultyDisksAsync();
        (string busy, string quiet) = (await pair.CreateAsync("busy"), await pair.CreateAsync("quiet"));
        await Guest.WriteAsync(pair.A.GuestUri(busy), 1, "0", "16M");
        await pair.CutAsync(busy, 1);
        await Guest.WriteAsync(pair.A.GuestUri(busy), 2, "12M", "4M");
        await pair.CutAsync(busy, 2);
        await Guest.WriteAsync(pair.A.GuestUri(busy), 3, "0", "16M");
        await pair.CutAsync(busy, 3);

        // Two volumes use up the headroom of 19.2 MiB.
        string third = await pair.CreateAsync("third");
        await Guest.WriteAsync(pair.A.GuestUri(third), 1, "0", "16M");
        await pair.CutAsync(third, 1);
        await Guest.WriteAsync(pair.A.GuestUri(third), 5, "6M", "10M");
        await Guest.WriteAsync(pair.A.GuestUri(busy), 5, "6M", "10M");
        string aside = SetAsideReplicas.Keep(
            Directory.CreateDirectory(Path.GetDirectoryName(pair.A.DiskPath("old"))!).FullName, "old", TimeProvider.System.GetUtcNow());

        // The neighbour has reserved 16 MiB, and the margin is 9.6 MiB.
        await Task.WhenAll(LeaveAsync(pair.DiskOfA!.Below, 26 << 20), LeaveAsync(pair.DiskOfB!.Below, 26 << 20));
        await Task.WhenAll(ShouldRefuseSnapshotAsync(pair.A, busy), ShouldRefuseSnapshotAsync(pair.B, busy));
        (await Guest.IoAsync(pair.A.GuestUri(busy), "write -P 4 0 6M")).Output.ShouldContain("No space left");
        Directory.Exists(aside).ShouldBeTrue();
        (await LackingRoomAsync(pair.A)).ShouldBe([busy]);

        await Guest.WriteAsync(pair.A.GuestUri(quiet), 9, "0", "16M");
        await Guest.ExpectDiskAsync(pair.B.DiskPath(quiet), 9, "0", "16M");
        await Guest.ExpectAsync(pair.A.GuestUri(busy), 3, "0", "6M");
        await ShouldPromiseNothingAsync(pair.A);

        // This moves 12 MiB to the oldest snapshot, which is more than is free.
        await Task.WhenAll(pair.A.RemoveSnapshotAsync(busy, 2), pair.B.RemoveSnapshotAsync(busy, 2));
        await Eventually.TrueAsync(
            async () => (await Guest.IoAsync(pair.A.GuestUri(busy), "write -P 4 0 2M")).ExitCode == 0, "the volume accepts writes again");
        (await LackingRoomAsync(pair.A)).ShouldBeEmpty();
        foreach (AgentUnderTest agent in new[] { pair.A, pair.B })
        {
            await Guest.ExpectAsync(await agent.SnapshotUriAsync(busy, 1), 1, "0", "16M");
            await Guest.ExpectAsync(await agent.SnapshotUriAsync(busy, 3), 3, "0", "16M");
        }
    }

    [Fact, Trait("Run", "rare")]
    public async Task The_snapshots_of_a_busy_volume_leave_headroom_for_that_of_its_neighbour()
    {
        await using AgentPair pair = await AgentPair.StartPatientOnFaultyDisksAsync();
        (string busy, string quiet) = (await pair.CreateAsync("busy"), await pair.CreateAsync("quiet"));
        foreach (string uid in new[] { busy, quiet })
        {
            await Guest.WriteAsync(pair.A.GuestUri(uid), 1, "0", "16M");
            await pair.CutAsync(uid, 1);
        }

        await Guest.WriteAsync(pair.A.GuestUri(busy), 2, "12M", "4M");
        await pair.CutAsync(busy, 2);
        await Guest.WriteAsync(pair.A.GuestUri(busy), 3, "0", "16M");
        await pair.CutAsync(busy, 3);
        await Task.WhenAll(LeaveAsync(pair.DiskOfA!.Below, 28 << 20), LeaveAsync(pair.DiskOfB!.Below, 28 << 20));
        await Task.WhenAll(ShouldRefuseSnapshotAsync(pair.A, busy), ShouldRefuseSnapshotAsync(pair.B, busy));
        int written = 0;
        while ((await Guest.IoAsync(pair.A.GuestUri(busy), $"write -P 4 {written}M 1M")).ExitCode == 0)
        {
            (++written).ShouldBeLessThan(16);
        }

        await Guest.WriteAsync(pair.A.GuestUri(quiet), 9, "0", "8M");

        await Guest.ExpectDiskAsync(pair.B.DiskPath(quiet), 9, "0", "8M");
        await Guest.ExpectAsync(await pair.A.SnapshotUriAsync(quiet, 1), 1, "0", "16M");
    }

    [Fact, Trait("Run", "rare")]
    public async Task Later_volumes_and_files_stop_no_overwrite_and_an_overcommitted_pool_takes_snapshots()
    {
        await using AgentPair pair = await AgentPair.StartPatientOnFaultyDisksAsync();
        string small = await pair.CreateAsync("small");
        for (byte round = 1; round <= 4; round++)
        {
            await Guest.WriteAsync(pair.A.GuestUri(small), round, "0", "2M");
            await pair.CutAsync(small, round);
        }

        // The reservations of 30 MiB and the margin would just fit without the snapshots.
        await pair.CreateAsync("later");
        await Task.WhenAll(LeaveAsync(pair.DiskOfA!.Below, 38 << 20), LeaveAsync(pair.DiskOfB!.Below, 38 << 20));
        await Should.ThrowAsync<RpcException>(() => pair.CutAsync(small, 5));
        await Guest.WriteAsync(pair.A.GuestUri(small), 5, "0", "2M");
        await Guest.ExpectDiskAsync(pair.B.DiskPath(small), 5, "0", "2M");

        await pair.CutAsync(await pair.CreateAsync("excess"), 1);
        await pair.CutAsync(small, 6);
        await Guest.WriteAsync(pair.A.GuestUri(small), 6, "0", "2M");

        await Guest.ExpectAsync(await pair.A.SnapshotUriAsync(small, 6), 5, "0", "2M");
        await Eventually.TrueAsync(async () => (await pair.A.Client.StatusAsync(new())).Node.Pools[0].Overcommitted, "the pool says so");
    }

    [Theory]
    [InlineData(80, 30, 0, true, null)]
    [InlineData(80, 30, 20, true, null)]
    [InlineData(80, 30, 30, true, "Delete snapshots")]
    [InlineData(80, 17, 0, true, null)]
    [InlineData(150, 0, 0, true, null)]
    [InlineData(80, 0, 0, false, null)]
    [InlineData(80, 0, 40, false, "Delete snapshots")]
    [InlineData(97, 0, 0, false, "Move or delete volumes")]
    public void Snapshots_are_blamed_only_for_their_own_shortage(long size, long other, long snapshots, bool overcommitted, string? remedy)
    {
        const long gib = 1L << 30;
        Reservation copy = new("a", size * gib, 0, HasLayers: true) { DataBytes = 5 * gib, SnapshotBytes = snapshots * gib };
        long occupied = (5 + other + snapshots) * gib;

        SnapshotBudget budget = new([copy], 100 * gib, (100 * gib) - occupied, occupied);

        budget.Space.IsOvercommitted.ShouldBe(overcommitted);
        (budget.Shortage(budget.Space.HeadroomBytes) ?? "accepted").ShouldContain(remedy ?? "accepted");
    }

    [Fact]
    public void The_room_is_the_same_before_and_after_a_set_aside_copy_expires()
    {
        const long gib = 1L << 30;
        Reservation copy = new("a", 85 * gib, 0, HasLayers: true) { DataBytes = 30 * gib };

        SnapshotBudget before = new([copy], 100 * gib, 62 * gib, 38 * gib, expiringBytes: 8 * gib);

        before.Space.ShouldBe(new SnapshotBudget([copy], 100 * gib, 70 * gib, 30 * gib).Space);
    }

    private static async Task<string[]> LackingRoomAsync(AgentUnderTest agent) =>
        [.. (await agent.Client.StatusAsync(new())).Volumes.Where(copy => copy.LacksSnapshotRoom).Select(copy => copy.Uid)];

    private static async Task LeaveAsync(string pool, long freeBytes) =>
        (await Tool.RunAsync("fallocate", "-l", $"{new DriveInfo(pool).AvailableFreeSpace - freeBytes}", Path.Combine(pool, "other")))
            .EnsureSuccess();

    private static async Task ShouldRefuseSnapshotAsync(AgentUnderTest agent, string uid)
    {
        SnapshotIdentity snapshot = new() { Id = SnapshotIdentity.IdOf(4), Owner = "owner" };
        RpcException refusal = await Should.ThrowAsync<RpcException>(
            agent.Client.CutSnapshotAsync(new() { Uid = uid, Term = 1, Step = CutStep.Prepare, Snapshot = snapshot }).ResponseAsync);
        refusal.StatusCode.ShouldBe(StatusCode.ResourceExhausted, refusal.Status.Detail);
        refusal.Status.Detail.ShouldMatch("pool default has no room.*Snapshots take [24][01].*Delete snapshots");
    }

    private static async Task ShouldPromiseNothingAsync(AgentUnderTest agent)
    {
        PoolStatus pool = new();
        await Eventually.TrueAsync(
            async () => (pool = (await agent.Client.StatusAsync(new())).Node.Pools[0]).LacksSnapshotRoom, "the probe finds no room");
        pool.ProvisionedBytes.ShouldBeGreaterThan(pool.TotalBytes);
        pool.SnapshotBytes.ShouldBeInRange(40 << 20, 42 << 20);
        (await agent.ScrapeAsync()).ShouldContain($"colo_pool_snapshot_bytes{{node=\"a\",pool=\"default\"}} {pool.SnapshotBytes}");
    }
}
