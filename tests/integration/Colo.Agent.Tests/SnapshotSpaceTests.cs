using Colo.Contracts;
using Colo.Testing;
using Grpc.Core;

namespace Colo.Agent.Tests;

/// <summary>Two volumes of 16 MiB share a small pool.</summary>
public class SnapshotSpaceTests
{
    [Fact]
    public async Task Snapshots_that_run_out_of_room_stop_only_their_own_volume_until_one_is_deleted()
    {
        await using AgentPair pair = await AgentPair.StartOnFaultyDisksAsync();
        (string busy, string quiet) = (await pair.CreateAsync("busy"), await pair.CreateAsync("quiet"));
        await Guest.WriteAsync(pair.A.GuestUri(busy), 1, "0", "16M");
        await pair.CutAsync(busy, 1);
        await Guest.WriteAsync(pair.A.GuestUri(busy), 2, "12M", "4M");
        await pair.CutAsync(busy, 2);
        await Guest.WriteAsync(pair.A.GuestUri(busy), 3, "0", "16M");
        await pair.CutAsync(busy, 3);

        // The neighbour has reserved 16 MiB, and the margin is 9.6 MiB.
        await Task.WhenAll(LeaveAsync(pair.DiskOfA!.Below, 26 << 20), LeaveAsync(pair.DiskOfB!.Below, 26 << 20));
        await Task.WhenAll(ShouldRefuseSnapshotAsync(pair.A, busy), ShouldRefuseSnapshotAsync(pair.B, busy));
        (await Guest.IoAsync(pair.A.GuestUri(busy), "write -P 4 0 16M")).Output.ShouldContain("No space left");

        await Guest.WriteAsync(pair.A.GuestUri(quiet), 9, "0", "16M");
        await Guest.ExpectDiskAsync(pair.B.DiskPath(quiet), 9, "0", "16M");
        await Guest.ExpectAsync(pair.A.GuestUri(busy), 3, "0", "16M");
        await ShouldPromiseNothingAsync(pair.A);

        // This moves 12 MiB to the oldest snapshot, which is more than is free.
        await Task.WhenAll(pair.A.RemoveSnapshotAsync(busy, 2), pair.B.RemoveSnapshotAsync(busy, 2));
        await Eventually.TrueAsync(
            async () => (await Guest.IoAsync(pair.A.GuestUri(busy), "write -P 4 0 2M")).ExitCode == 0, "the volume accepts writes again");
        foreach (AgentUnderTest agent in new[] { pair.A, pair.B })
        {
            await Guest.ExpectAsync(await agent.SnapshotUriAsync(busy, 1), 1, "0", "16M");
            await Guest.ExpectAsync(await agent.SnapshotUriAsync(busy, 3), 3, "0", "16M");
        }
    }

    [Fact]
    public async Task The_snapshots_of_a_busy_volume_leave_headroom_for_that_of_its_neighbour()
    {
        await using AgentPair pair = await AgentPair.StartOnFaultyDisksAsync();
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
        await Task.WhenAll(LeaveAsync(pair.DiskOfA!.Below, 24 << 20), LeaveAsync(pair.DiskOfB!.Below, 24 << 20));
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

    private static async Task LeaveAsync(string pool, long freeBytes) =>
        (await Tool.RunAsync("fallocate", "-l", $"{new DriveInfo(pool).AvailableFreeSpace - freeBytes}", Path.Combine(pool, "other")))
            .EnsureSuccess();

    private static async Task ShouldRefuseSnapshotAsync(AgentUnderTest agent, string uid)
    {
        SnapshotIdentity snapshot = new() { Id = SnapshotIdentity.IdOf(4), Owner = "owner" };
        RpcException refusal = await Should.ThrowAsync<RpcException>(
            agent.Client.CutSnapshotAsync(new() { Uid = uid, Term = 1, Step = CutStep.Prepare, Snapshot = snapshot }).ResponseAsync);
        refusal.StatusCode.ShouldBe(StatusCode.ResourceExhausted);
        refusal.Status.Detail.ShouldMatch("pool default has no room.*Snapshots take 20.*Delete snapshots");
    }

    private static async Task ShouldPromiseNothingAsync(AgentUnderTest agent)
    {
        PoolStatus pool = new();
        await Eventually.TrueAsync(
            async () => (pool = (await agent.Client.StatusAsync(new())).Node.Pools[0]).LacksSnapshotRoom, "the probe finds no room");
        pool.ProvisionedBytes.ShouldBeGreaterThan(pool.TotalBytes);
        pool.SnapshotBytes.ShouldBeInRange(20 << 20, 21 << 20);
        (await agent.ScrapeAsync()).ShouldContain($"colo_pool_snapshot_bytes{{node=\"a\",pool=\"default\"}} {pool.SnapshotBytes}");
    }
}
