using Colo.Contracts;
using Colo.Testing;
using Colo.Testing.Disks;
using Grpc.Core;
using static Colo.Agent.Tests.AgentPair;

namespace Colo.Agent.Tests;

/// <summary>Nothing is free in a pool.</summary>
public class FullPoolTests
{
    /// <summary>Holds the whole volume, so the buffer never reaches its limit.</summary>
    private const long BufferBytes = SizeBytes + (4 << 20);

    [Fact, Trait("Run", "rare")]
    public async Task A_primary_whose_pool_is_full_goes_on_writing_allocated_blocks_when_it_loses_its_secondary()
    {
        await using AgentPair pair = await AgentPair.StartOnFaultyDisksAsync();
        string uid = await pair.CreateAsync("full");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x11, "0", "1M");
        Func<Task> makeRoom = await pair.DiskOfA!.FillAsync();
        await pair.B.KillAsync();
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x12, "0", "1M");
        pair.Record(uid).SecondaryState.ShouldBe(SecondaryState.Stale);
        await Guest.ExpectAsync(pair.A.GuestUri(uid), 0x12, "0", "1M");

        // The blocks written while degraded are still known after a restart.
        await pair.A.KillAsync();
        await makeRoom();
        await pair.A.StartAsync();
        (await pair.A.StatusAsync(uid)).BytesOutOfSync.ShouldBeGreaterThanOrEqualTo(1 << 20);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_primary_whose_pool_stays_too_full_for_a_part_of_a_write_asks_for_a_switchover()
    {
        await using AgentPair pair = await AgentPair.StartOnFaultyDisksAsync();
        string uid = await pair.CreateAsync("full");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x11, "0", "1M");
        Func<Task> makeRoom = await pair.DiskOfA!.FillAsync();

        // The write is repeated, as a front would do.
        await Eventually.TrueAsync(
            async () =>
            {
                (await Tool.RunAsync("qemu-io", "-f", "raw", "-t", "writeback", "-c", "write -P 7 0 4M", pair.A.GuestUri(uid)))
                    .Output.ShouldContain("No space left");
                return (await pair.A.StatusAsync(uid)).CannotRepair;
            },
            "the primary asks for a switchover");

        await makeRoom();
        await Eventually.TrueAsync(async () => !(await pair.A.StatusAsync(uid)).CannotRepair, "the repair is complete");
        await Guest.ExpectEqualAsync(pair.A.DiskPath(uid), pair.B.DiskPath(uid));
    }

    [Fact]
    public async Task A_resync_into_a_full_pool_completes_if_later_ranges_free_enough_space()
    {
        await using AgentPair pair = await AgentPair.StartOnFaultyDisksAsync();
        string uid = await pair.CreateAsync("full");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x11, "10M", "6M");
        await pair.A.Client.DetachSecondaryAsync(new DetachSecondaryRequest { Volume = Ref(uid, 1) });
        (await Guest.IoAsync(pair.A.GuestUri(uid), "discard 10M 6M", "write -P 18 0 5M", "flush")).EnsureSuccess();
        await pair.DiskOfB!.FillAsync();

        (await TryResyncAsync(pair, uid)).ShouldNotBeNull().ShouldContain("NoSpace");

        await Eventually.TrueAsync(async () => await TryResyncAsync(pair, uid) is null, "a resync completes");
        await Guest.ExpectEqualAsync(pair.A.DiskPath(uid), pair.B.DiskPath(uid));
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_resync_into_a_pool_that_stays_full_is_delayed_with_that_reason()
    {
        await using AgentPair pair = await AgentPair.StartOnFaultyDisksAsync();
        string uid = await pair.CreateAsync("full");
        await pair.A.Client.DetachSecondaryAsync(new DetachSecondaryRequest { Volume = Ref(uid, 1) });
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x11, "0", "5M");
        await pair.DiskOfB!.FillAsync();

        // The pause doubles, so some attempt falls into it, however slow the machine is.
        await Eventually.TrueAsync(
            async () => (await TryResyncAsync(pair, uid)).ShouldNotBeNull().Contains("the pool of b is full"), "the resync is delayed");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_failover_to_the_last_checkpoint_completes_in_a_pool_that_fits_only_its_result()
    {
        await using AgentPair pair = await AgentPair.StartOnFaultyDisksAsync();
        string uid = await pair.CreateAsync("tight", RecoveryPoint.LastCheckpoint, BufferBytes);
        string[] halves = [.. Enumerable.Range(0, 8).Select(mebibyte => $"-P 17 {mebibyte}M 512k")];
        (await Guest.IoAsync(pair.A.GuestUri(uid), [.. halves.Select(half => "write " + half)])).EnsureSuccess();
        await pair.A.Client.CheckpointAsync(new CheckpointRequest { Volume = Ref(uid, 1) });
        (await Guest.IoAsync(pair.A.GuestUri(uid), "discard 0 8M", "write -P 18 10M 4M", "flush")).EnsureSuccess();
        await LeaveOneMebibyteAsync(pair.DiskOfB!);

        await FailOverToLastCheckpointAsync(pair, uid);

        (await Guest.IoAsync(pair.B.GuestUri(uid), [.. halves.Select(half => "read " + half), "read -P 0 7680k 8M"])).EnsureSuccess();
    }

    [Theory, Trait("Run", "rare")]
    [InlineData(BufferMedium.Memory)]
    [InlineData(BufferMedium.Disk)]
    public async Task A_secondary_keeps_its_older_content_if_the_resync_would_not_fit_without_it(BufferMedium medium)
    {
        await using AgentPair pair = await AgentPair.StartOnFaultyDisksAsync();
        string uid = await CreateStaleAsync(pair, medium, written: "8M");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x22, "0", "16M");
        Func<Task> makeRoom = await LeaveOneMebibyteAsync(pair.DiskOfB!);

        int failures = 0;
        await Eventually.TrueAsync(
            async () => (await AttachAsync(pair, uid))?.Contains("NoSpace") == true && ++failures == 2, "two resyncs fail");

        (await pair.B.StatusAsync(uid)).HoldsOlder.ShouldBeTrue();
        await makeRoom();
        await FailOverToLastCheckpointAsync(pair, uid);
        await Guest.ExpectAsync(pair.B.GuestUri(uid), 0x11, "0", "8M");
        await Guest.ExpectAsync(pair.B.GuestUri(uid), 0, "8M", "8M");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_secondary_drops_its_older_content_if_only_its_buffer_does_not_fit_into_the_pool()
    {
        await using AgentPair pair = await AgentPair.StartOnFaultyDisksAsync();
        string uid = await CreateStaleAsync(pair, BufferMedium.Disk, written: "16M");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x22, "0", "4M");
        await LeaveOneMebibyteAsync(pair.DiskOfB!);

        await Eventually.TrueAsync(async () => await AttachAsync(pair, uid) is null, "a resync completes");

        await Guest.ExpectEqualAsync(pair.A.DiskPath(uid), pair.B.DiskPath(uid));
    }

    /// <summary>Returns why the resync failed, or null.</summary>
    private static async Task<string?> TryResyncAsync(AgentPair pair, string uid)
    {
        try
        {
            await pair.B.Client.StartAsync(new StartRequest { Volume = Ref(uid, 1) });
            await pair.A.Client.AttachSecondaryAsync(new AttachSecondaryRequest { Volume = Ref(uid, 1), Peer = pair.PeerB, Wait = true });
            return null;
        }
        catch (RpcException e)
        {
            return $"{e.Status.Detail}; {(await pair.A.StatusAsync(uid)).AttachFailure}";
        }
    }

    /// <summary>Both copies start with the pattern 0x11. The secondary is detached, and started for a resync.</summary>
    private static async Task<string> CreateStaleAsync(AgentPair pair, BufferMedium medium, string written)
    {
        // A buffer that is larger than the memory is kept in the pool.
        string uid = await pair.CreateAsync("older", bufferBytes: medium == BufferMedium.Memory ? BufferBytes : 64L << 30);
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x11, "0", written);
        await pair.A.Client.DetachSecondaryAsync(new DetachSecondaryRequest { Volume = Ref(uid, 1) });
        await Eventually.TrueAsync(async () => (await pair.B.StatusAsync(uid)).State == ReplicaState.Prepared, "b is reset");
        await pair.B.Client.StartAsync(new StartRequest { Volume = Ref(uid, 1) });
        (await pair.B.StatusAsync(uid)).HoldsOlder.ShouldBeTrue();
        return uid;
    }

    private static async Task<Func<Task>> LeaveOneMebibyteAsync(FaultyDisk disk)
    {
        string spare = Path.Combine(disk.Below, "spare");
        await File.WriteAllBytesAsync(spare, new byte[1 << 20]);
        Func<Task> makeRoom = await disk.FillAsync();
        await File.WriteAllBytesAsync(spare, []);
        return makeRoom;
    }

    /// <summary>Returns why the resync failed, or null.</summary>
    private static async Task<string?> AttachAsync(AgentPair pair, string uid)
    {
        try
        {
            await pair.A.Client.AttachSecondaryAsync(new AttachSecondaryRequest { Volume = Ref(uid, 1), Peer = pair.PeerB, Wait = true });
            return null;
        }
        catch (RpcException e)
        {
            return e.Status.Detail;
        }
    }

    private static async Task FailOverToLastCheckpointAsync(AgentPair pair, string uid)
    {
        await pair.A.KillAsync();
        await pair.B.Client.CheckPromotionAsync(
            new CheckPromotionRequest { Volume = Ref(uid, 2), RecoveryPoint = RecoveryPoint.LastCheckpoint, AcceptDataLoss = true });
        await pair.B.Client.StopAsync(
            new StopRequest { Volume = Ref(uid, pair.RecordTakeover(uid)), Failover = true, RecoveryPoint = RecoveryPoint.LastCheckpoint });
        await Eventually.TrueAsync(async () => (await pair.B.StatusAsync(uid)).State == ReplicaState.Prepared, "the commit completes");
    }
}
