using Colo.Blocks;
using Colo.Contracts;
using Colo.Nbd.Client;
using Colo.Nbd.Wire;
using Colo.Simulation.Agents;
using Colo.Simulation.Checks;
using Colo.Simulation.Engine;
using Colo.Simulation.World;

namespace Colo.Simulation.Guests;

/// <summary>
/// One QEMU with its keeper. The VM's memory holds a hash of each sector that it uses: the number of its last write. Invariant 17: the
/// disk matches that memory whenever the VM resumes or reads. Any error of the disk kills the VM.
/// </summary>
internal sealed class LockstepVm
{
    private const int Blocks = 16;
    private const int BlockSectors = 8;
    private const int BlockBytes = BlockSectors * Medium.SectorBytes;

    /// <summary>QEMU requests a checkpoint by rewriting the table of the trigger's image.</summary>
    private const int TableOffset = 48;

    private static readonly TimeSpan Step = TimeSpan.FromMilliseconds(20);

    private readonly SimWorld world;
    private readonly SimProcess process;
    private readonly Dice dice;
    private readonly string cacheLife;
    private NbdClientDevice disk = null!;
    private int[] memory = [];

    /// <summary>The primary VM's memory, from the start of a checkpoint until its trigger is answered.</summary>
    private int[]? incoming;

    /// <summary>At the last trigger, the record said that this copy is out of date. The VM must not be able to take over.</summary>
    private bool isOutOfDate;

    public LockstepVm(SimWorld world, Machine machine, long token)
    {
        (this.world, Machine, Token, cacheLife) = (world, machine, token, machine.CacheLife);
        process = world.NewProcess($"vm-{machine.Node}");
        dice = world.NewDice($"vm {token}");
    }

    public Machine Machine { get; }

    public long Token { get; }

    public LockstepVm? Secondary { get; set; }

    public bool IsDead => process.IsDead;

    /// <summary>Its node has lost power or its pool.</summary>
    public bool HasLostNode => Machine.CacheLife != cacheLife;

    public bool HasMemory => memory.Length > 0;

    /// <summary>The start of the checkpoint that this secondary VM is loading.</summary>
    public TimeSpan? LoadingSince { get; private set; }

    /// <summary>The control plane has decided that this secondary VM continues.</summary>
    public bool MustTakeOver { get; set; }

    public bool HasLeftColo { get; private set; }

    public long Writes { get; private set; }

    public override string ToString() => $"{process.Name} (token {Token})";

    public void Boot() => world.Own(process, LiveAsync(BootAsync));

    public void Follow() => world.Own(process, LiveAsync(FollowAsync));

    public void Kill(string reason)
    {
        if (!IsDead)
        {
            world.Trace.Log($"{this} ends: {reason}");
            process.Kill();
            world.Network.Reset(process);
        }
    }

    private async Task LiveAsync(Func<Task> begin)
    {
        try
        {
            await begin();
            await RunAsPrimaryAsync();
        }
        catch (Exception e) when (e is NbdClientException or IOException)
        {
            Kill(e.Message);
        }
    }

    private async Task BootAsync()
    {
        disk = await ConnectAsync("");
        memory = await ReadAsync(0, Blocks);
        world.Trace.Log($"{this} has booted");
    }

    private async Task RunAsPrimaryAsync()
    {
        while (true)
        {
            await process.Time.DelayAsync(dice.Between(TimeSpan.FromMilliseconds(1), world.Profile.GuestPause));
            bool isReplaced = world.Vms.PromotedToken > Token;
            if (await WorkAsync() && isReplaced)
            {
                world.Violated(new("18 a replaced VM cannot write", $"{this} writes after the promotion for {world.Vms.PromotedToken}"));
            }

            if (Secondary is { IsDead: false, disk: not null } secondary && dice.Chance(0.25))
            {
                (secondary.incoming, secondary.LoadingSince) = ([.. memory], world.Engine.Elapsed);
                while (secondary is { incoming: not null, IsDead: false })
                {
                    await process.Time.DelayAsync(Step);
                }
            }
        }
    }

    /// <summary>Like QEMU, it completes a checkpoint that it has received before it takes over.</summary>
    private async Task FollowAsync()
    {
        NbdClientDevice trigger = await ConnectAsync("/trigger");
        disk = await ConnectAsync("/secondary");
        while (incoming is not null || !MustTakeOver)
        {
            await process.Time.DelayAsync(dice.Between(TimeSpan.FromMilliseconds(1), world.Profile.GuestPause));
            if (incoming is { } received)
            {
                await LoadAsync(trigger, received);
            }
            else if (HasMemory)
            {
                await WorkAsync();
            }
        }

        await TakeOverAsync();
        await trigger.DisposeAsync();
    }

    private async Task LoadAsync(NbdClientDevice trigger, int[] received)
    {
        memory = received;
        Require(await trigger.WriteAsync(world.Mutant.TriggersCheckpoints ? TableOffset : 2 * TableOffset, new byte[8]), "its trigger");
        (incoming, LoadingSince) = (null, null);
        VolumeRecord record = world.Arbiter.Record!;
        isOutOfDate = record.Primary == Machine.Node
            ? record.RollbackTerm == record.Term
            : record.Secondary != Machine.Node || record.SecondaryState != SecondaryState.InSync;
        await CheckAsync(0, Blocks, "after a checkpoint");
        world.Coverage.Count(record.Primary == Machine.Node ? "case:a trigger after the record has changed" : "check:17 resumed");
    }

    private async Task TakeOverAsync()
    {
        (HasLeftColo, isOutOfDate) = (true, false);
        world.Trace.Log($"{this} has left COLO");
        NbdClientDevice? keeper = null;
        while (keeper is null)
        {
            try
            {
                keeper = await ConnectAsync("/takeover");
            }
            catch (NbdClientException e) when (e.Refusal != NbdOptionReply.ErrorPolicy)
            {
                await process.Time.DelayAsync(5 * Step);
            }
        }

        Require(await keeper.FlushAsync(), "the keeper's flush");
        await keeper.DisposeAsync();
        if (disk.State != NbdClientState.Connected)
        {
            disk = await ConnectAsync("/secondary");
            world.Coverage.Count("case:a VM takes over across a restart of its agent");
        }

        await CheckAsync(0, Blocks, "after its takeover");
        world.Coverage.Count("check:17 taken over");
        world.Trace.Log($"{this} has taken over");
    }

    /// <summary>Returns true after a write. The two VMs of a pair write different data, as they would between two checkpoints.</summary>
    private async Task<bool> WorkAsync()
    {
        int block = dice.Below(Blocks);
        switch (dice.Below(100))
        {
            case < 55:
                int value = world.NextValue();
                byte[] content = new byte[BlockBytes];
                Content.Fill(content, block * BlockSectors, value);
                world.Trace.Log($"{this} writes {value} to block {block}");
                Require(await disk.WriteAsync((long)block * BlockBytes, content), "a write");
                memory.AsSpan(block * BlockSectors, BlockSectors).Fill(value);
                Writes++;
                return true;
            case < 90:
                await CheckAsync(block, 1, "at a read");
                return false;
            default:
                Require(await disk.FlushAsync(), "a flush");
                return false;
        }
    }

    private async Task CheckAsync(int block, int count, string when)
    {
        int[] found = await ReadAsync(block, count);
        int first = block * BlockSectors;
        int at = found.AsSpan().CommonPrefixLength(memory.AsSpan(first));
        if (at < found.Length && !isOutOfDate && !IsDead && !HasLostNode)
        {
            world.Violated(new(
                "17 a VM's disk matches its memory", $"{this} {when}: sector {first + at} holds {found[at]}, not {memory[first + at]}"));
        }
    }

    private async Task<int[]> ReadAsync(int block, int count)
    {
        byte[] content = new byte[count * BlockBytes];
        Require(await disk.ReadAsync((long)block * BlockBytes, content), "a read");
        return Content.ValuesOf(content, block * BlockSectors);
    }

    private Task<NbdClientDevice> ConnectAsync(string export) => NbdClient.ConnectAsync(new NbdClientOptions
    {
        Endpoint = NbdEndpoint.Unix(Machine.Node, $"{SimWorld.Uid}{export}@{Token}"),
        Dial = _ => world.Network.Dial(process, Machine.Node, Machine.Node, SimFronts.EndpointPort),
        ReceiveBufferBytes = 64 << 10,
        TimeProvider = process.Time,
        Threads = process.Threads,
    });

    private static void Require(BlockStatus status, string request)
    {
        if (status != BlockStatus.Ok)
        {
            throw new IOException($"{request} failed: {status}");
        }
    }
}
