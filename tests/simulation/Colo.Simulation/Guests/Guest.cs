using Colo.Blocks;
using Colo.Fuse;
using Colo.Nbd.Client;
using Colo.Simulation.Agents;
using Colo.Simulation.Checks;
using Colo.Simulation.Engine;
using Colo.Simulation.World;

namespace Colo.Simulation.Guests;

/// <summary>
/// The VM of one node. It uses the real NBD client, and passes every write, read and flush to the checks. A VM of a former term keeps
/// running as long as it can, and its replies are checked too.
/// </summary>
internal sealed class Guest
{
    /// <summary>The NBD client's default.</summary>
    public const int MaxInFlight = 128;

    private const int Workers = 3;
    private const int MaxSectors = 64;

    private static readonly TimeSpan BurstPause = TimeSpan.FromMilliseconds(40);
    private const int BurstWrites = 24;
    private const int BurstBlocks = 8;

    private readonly SimWorld world;
    private readonly Machine machine;
    private readonly SimProcess process;
    private readonly Registers registers;
    private readonly Dice dice;
    private int inFlight;

    private (NbdClientDevice Device, long Term)? disk;
    private CommitPredictor? commits;

    public Guest(SimWorld world, Machine machine)
    {
        (this.world, this.machine, registers) = (world, machine, world.Registers);
        process = world.NewProcess($"guest-{machine.Node}");
        dice = world.NewDice(process.Name);
    }

    public string Node => machine.Node;

    public bool IsPaused { get; set; }

    /// <summary>Sends only large writes, all over the disk.</summary>
    public bool IsBursting { get; set; }

    /// <summary>Maximum delay of a reply from the local agent. It is longer than a promotion and shorter than a pause.</summary>
    private static readonly TimeSpan MaxReplyDelay = TimeSpan.FromSeconds(1);

    public bool IsIdle => inFlight == 0;

    public long Writes { get; private set; }

    public SimProcess Process => process;

    public async Task RunAsync()
    {
        while (true)
        {
            await process.Time.DelayAsync(dice.Between(TimeSpan.FromMilliseconds(20), TimeSpan.FromMilliseconds(200)));
            if (!machine.IsRunning || machine.Agent!.Volume.Primary is not { } primary)
            {
                continue;
            }

            long term = primary.Replica.Term.Value;
            try
            {
                await using NbdClientDevice device = await ConnectAsync();
                world.Trace.Log($"{process.Name} runs on term {term}");
                world.Sizes.GuestConnected(device.LengthBytes);
                disk = (device, term);
                commits = world.Profile.Commits ? new() : null;
                Task[] workers = [.. Enumerable.Range(0, commits is null ? Workers : 1).Select(_ => WorkAsync(device, term))];
                await Task.WhenAll(workers);
            }
            catch (NbdClientException e)
            {
                if (e.Kind is not (NbdClientErrorKind.Unreachable or NbdClientErrorKind.Timeout or NbdClientErrorKind.Closed))
                {
                    world.Trace.Log($"{process.Name} cannot connect: {e.Message}");
                }
            }
        }
    }

    /// <summary>Sends many concurrent writes to a few blocks.</summary>
    public void WriteBurst()
    {
        for (int i = 0; i < BurstWrites && disk is { Device.State: NbdClientState.Connected } now; i++)
        {
            world.Own(process, WriteAsync(now.Device, 8 * dice.Below(BurstBlocks), 8, now.Term, zeroes: false));
        }
    }

    /// <summary>Does not wait for the reply.</summary>
    public void Write(int first, int count, bool zeroes)
    {
        if (disk is { Device.State: NbdClientState.Connected } now)
        {
            world.Own(process, WriteAsync(now.Device, first, count, now.Term, zeroes));
        }
    }

    public Task WriteBlockAsync(int block) =>
        WriteAsync(disk!.Value.Device, block * Medium.BlockSectors, Medium.BlockSectors, disk.Value.Term, zeroes: false);

    /// <returns>The number of the write that the block holds.</returns>
    public async Task<int> ReadBlockAsync(int block)
    {
        byte[] content = new byte[Medium.BlockBytes];
        return await disk!.Value.Device.ReadAsync((long)block * Medium.BlockBytes, content) == BlockStatus.Ok
            ? Content.ValuesOf(content, block * Medium.BlockSectors).Distinct().Single()
            : throw new IOException($"block {block} cannot be read");
    }

    public Task FlushAsync() => FlushAsync(disk!.Value.Device, disk.Value.Term);

    /// <summary>Sends as many reads or FUA writes as the connection allows.</summary>
    public void FillQueue(bool withReads)
    {
        for (int i = 0; i < MaxInFlight && disk is { Device.State: NbdClientState.Connected } now; i++)
        {
            world.Own(process, withReads
                ? ReadAsync(now.Device, i, 1, now.Term)
                : WriteAsync(now.Device, i, 1, now.Term, zeroes: false, isDurable: true));
        }
    }

    /// <summary>Reads the blocks that <see cref="WriteBurst"/> writes to.</summary>
    public void ReadBack()
    {
        if (disk is { Device.State: NbdClientState.Connected } now)
        {
            world.Own(process, ReadAsync(now.Device, 0, 8 * BurstBlocks, now.Term));
        }
    }

    public async Task<bool> ReadAllAsync()
    {
        try
        {
            await using NbdClientDevice device = await ConnectAsync();
            int sectors = (int)(device.LengthBytes / Medium.SectorBytes);
            for (int sector = 0; sector < sectors; sector += MaxSectors)
            {
                if (!await ReadAsync(device, sector, Math.Min(MaxSectors, sectors - sector), world.Promotions.Term))
                {
                    return false;
                }
            }

            return true;
        }
        catch (NbdClientException)
        {
            return false;
        }
    }

    private Task<NbdClientDevice> ConnectAsync() => NbdClient.ConnectAsync(new NbdClientOptions
    {
        Endpoint = NbdEndpoint.Unix(machine.Node, SimWorld.Uid),
        Dial = _ => world.Network.Dial(process, machine.Node, machine.Node, AgentParts.GuestPort),
        ReceiveBufferBytes = 64 << 10,
        TimeProvider = process.Time,
        Threads = process.Threads,
    });

    private async Task WorkAsync(NbdClientDevice device, long term)
    {
        while (device.State == NbdClientState.Connected)
        {
            await process.Time.DelayAsync(dice.Between(TimeSpan.FromMilliseconds(1), IsBursting ? BurstPause : world.Profile.GuestPause));
            if (IsPaused)
            {
                continue;
            }

            inFlight++;
            bool goesOn = await OneAsync(device, term);
            inFlight--;
            if (!goesOn)
            {
                return;
            }
        }
    }

    private async Task<bool> OneAsync(NbdClientDevice device, long term)
    {
        int count = dice.Chance(0.7) ? 8 : 1 + dice.Below(MaxSectors);
        int sectors = (int)((world.Profile.HasOutages ? Faults.Outages.GuestBytes : device.LengthBytes) / Medium.SectorBytes);
        if (IsBursting)
        {
            return await WriteAsync(device, dice.Below(sectors - MaxSectors), MaxSectors, term, zeroes: false);
        }

        int range = dice.Chance(0.6) ? sectors / 16 : sectors;
        int first = dice.Below(range - Math.Min(range - 1, count));
        if (dice.Chance(0.7))
        {
            first = first / 8 * 8;
        }

        count = Math.Min(count, sectors - first);
        if (commits is not null)
        {
            return await (dice.Chance(0.7) ? CommitAsync(device, first, count, term) : ReadAsync(device, first, count, term));
        }

        return dice.Below(100) switch
        {
            < 55 => await WriteAsync(device, first, count, term, zeroes: false),
            < 60 => await WriteAsync(device, first, count, term, zeroes: true),
            < 92 => await ReadAsync(device, first, count, term),
            _ => await FlushAsync(device, term),
        };
    }

    /// <summary>A few commits have a second change, so that the prediction is wrong.</summary>
    private async Task<bool> CommitAsync(NbdClientDevice device, int first, int count, long term) =>
        await WriteAsync(device, first, count, term, zeroes: false)
        && (dice.Chance(0.95) || await WriteAsync(device, first / 2, count, term, zeroes: dice.Chance(0.5)))
        && await FlushAsync(device, term);

    private IBlockDevice TargetOf(NbdClientDevice device, long term) =>
        commits is null ? device : new CommittingDisk(device, commits, world, term);

    private async Task<bool> WriteAsync(NbdClientDevice device, int first, int count, long term, bool zeroes, bool isDurable = false)
    {
        int value = zeroes ? 0 : world.NextValue();
        byte[] content = new byte[count * Medium.SectorBytes];
        if (!zeroes)
        {
            Content.Fill(content, first, value);
        }

        bool isLate = term < world.Promotions.Term;
        WriteEntry entry = registers.BeginWrite(first, count, value, term, visible: !isLate);
        if (isLate)
        {
            world.Forced.Late(machine, first, count, entry);
        }

        world.Trace.Log($"{process.Name} writes {value} at {first}+{count}");
        long offset = (long)first * Medium.SectorBytes;
        isDurable |= !zeroes && !IsBursting && dice.Chance(0.05);
        RequestFlags flags = isDurable ? RequestFlags.ForceUnitAccess : RequestFlags.None;
        IBlockDevice target = TargetOf(device, term);
        BlockStatus status = zeroes
            ? await target.WriteZeroesAsync(new(offset, content.Length), dice.Chance(0.5) ? RequestFlags.MayUnmap : RequestFlags.None)
            : await target.WriteAsync(offset, content, flags);
        registers.EndWrite(entry, status == BlockStatus.Ok);
        entry.HasFailed = status is BlockStatus.IoError or BlockStatus.NoSpace;
        if (flags != RequestFlags.None && status != BlockStatus.Ok && term == world.Promotions.Term)
        {
            // A FUA write flushes the other writes too, so its failure puts all of them in doubt.
            registers.FlushFailed();
        }

        world.Trace.Log($"{process.Name} write {value} at {first}+{count}: {status}");
        Writes++;
        world.Coverage.Count($"guest:write {status}");
        if (status == BlockStatus.Ok)
        {
            if (term < world.Promotions.Term && world.Forced.MayAcknowledge(machine, term))
            {
                world.Coverage.Count("check:2 acknowledged before it had read the record");
            }
            else if (isLate)
            {
                world.Violated(new(
                    "2 no write is acknowledged after its term",
                    $"{process.Name}: write {value} of term {term} was asked for in term {world.Promotions.Term}"));
            }
            else if (term < world.Promotions.Term && world.Engine.Elapsed - world.Promotions.PromotedAt is var late && late > MaxReplyDelay)
            {
                world.Violated(new(
                    "2 no write is acknowledged after its term",
                    $"{process.Name}: write {value} of term {term}, {late} after the promotion for term {world.Promotions.Term}"));
            }
            else if (term < world.Promotions.Term && !world.Promotions.HasRolledBack
                && registers.CheckLateAcknowledgement(first, count, entry) is { } wrong)
            {
                world.Violated(new("2 no write is acknowledged after its term", wrong));
            }
        }

        return status != BlockStatus.Shutdown;
    }

    private async Task<bool> ReadAsync(NbdClientDevice device, int first, int count, long term)
    {
        byte[] content = new byte[count * Medium.SectorBytes];
        long asked = registers.Tick();
        TimeSpan? lostAt = HasLostSecondaryFor(MaxReplyDelay) ? machine.SuspendedAt : null;
        BlockRange range = new((long)first * Medium.SectorBytes, content.Length);
        Action? checkFailure = world.Profile.HasChecksums ? world.Damage.BeginRead(machine, range) : null;
        BlockStatus status = await device.ReadAsync(range.Offset, content);
        (status == BlockStatus.IoError && device.State == NbdClientState.Connected ? checkFailure : null)?.Invoke();
        world.Coverage.Count($"guest:read {status}");
        if (status == BlockStatus.Ok && term == world.Promotions.Term)
        {
            int[] values = Content.ValuesOf(content, first);
            for (int i = 0; i < count; i++)
            {
                if (registers.Check(first + i, values[i], asked) is { } wrong)
                {
                    world.Violated(new("11 a read returns the last acknowledged write", $"{process.Name} under term {term}: {wrong}"));
                    break;
                }
            }
        }
        else if (status == BlockStatus.Ok && lostAt is not null && machine.SuspendedAt == lostAt)
        {
            world.Violated(new(
                "11 a read returns the last acknowledged write",
                $"{process.Name}: a read of term {term} in term {world.Promotions.Term}, with neither the secondary nor the "
                + $"record since {lostAt}"));
        }

        return status != BlockStatus.Shutdown;
    }

    /// <summary>True if the local primary has been Suspended for this long without being paused.</summary>
    private bool HasLostSecondaryFor(TimeSpan time)
    {
        TimeSpan before = world.Engine.Elapsed - time;
        return machine.SuspendedAt < before && machine.Process is { IsPaused: false } agent && agent.ContinuedAt < before;
    }

    private async Task<bool> FlushAsync(NbdClientDevice device, long term)
    {
        long asked = registers.Tick();
        BlockStatus status = await TargetOf(device, term).FlushAsync();
        world.Coverage.Count($"guest:flush {status}");
        if (term == world.Promotions.Term)
        {
            if (status == BlockStatus.Ok)
            {
                registers.EndFlush(asked);
            }
            else
            {
                registers.FlushFailed();
            }
        }

        return status != BlockStatus.Shutdown;
    }
}
