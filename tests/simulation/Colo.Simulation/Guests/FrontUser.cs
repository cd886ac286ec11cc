using Colo.Blocks;
using Colo.Simulation.Checks;
using Colo.Simulation.Engine;
using Colo.Simulation.World;

namespace Colo.Simulation.Guests;

/// <summary>
/// Uses one front, or one connection of a guest, until its first error. Invariant 11: until then it reads what it has written, whatever
/// happens to the primary. A front that cannot keep that promise must fail.
/// </summary>
/// <param name="order">A user with a higher order replaces this one.</param>
internal sealed class FrontUser(SimWorld world, SimProcess process, IBlockDevice disk, (long Token, int Number) order)
{
    private const int Workers = 3;
    private const int BlocksPerWorker = 8;
    private const int BlockSectors = 8;
    private const int BlockBytes = BlockSectors * Medium.SectorBytes;

    private readonly Dice dice = world.NewDice($"user {order}");
    private readonly Dictionary<int, int> written = [];
    private bool isPaused;

    public (long Token, int Number) Order => order;

    public bool HasEnded => HasFailed || process.IsDead;

    public bool HasFailed => Failure is not null;

    public BlockStatus? Failure { get; private set; }

    public int Pending { get; private set; }

    public long Writes { get; private set; }

    public override string ToString() => $"user {order.Number} in {process.Name}";

    /// <param name="source">The user whose memory this one has received in a migration.</param>
    public void Start(FrontUser? source = null)
    {
        source?.written.ToList().ForEach(block => written[block.Key] = block.Value);
        world.Trace.Log($"{this} begins with token {order.Token}");
        for (int worker = 0; worker < Workers; worker++)
        {
            world.Own(process, WorkAsync(worker));
        }
    }

    /// <summary>Drains and flushes the disk, as QEMU does before the last pass of a migration. False if that has failed.</summary>
    public async Task<bool> PauseAsync()
    {
        isPaused = true;
        while (Pending > 0 && isPaused)
        {
            await process.Time.DelayAsync(TimeSpan.FromMilliseconds(5));
        }

        return await disk.FlushAsync() == BlockStatus.Ok && !HasFailed;
    }

    public void Resume() => isPaused = false;

    private async Task WorkAsync(int worker)
    {
        while (!HasEnded)
        {
            await process.Time.DelayAsync(dice.Between(TimeSpan.FromMilliseconds(1), world.Profile.GuestPause));
            if (isPaused)
            {
                continue;
            }

            int block = (dice.Below(BlocksPerWorker) * Workers) + worker;
            long term = world.Promotions.Term;
            Pending++;
            BlockStatus status = await (dice.Below(100) switch
            {
                < 55 => WriteAsync(block),
                < 90 => ReadAsync(block),
                _ => disk.FlushAsync().AsTask(),
            });
            Pending--;
            if (status != BlockStatus.Ok && !HasFailed)
            {
                Failure = status;
                world.Trace.Log($"{this} ends: {status}");
            }
            else if (status == BlockStatus.Ok && term != world.Promotions.Term)
            {
                world.Coverage.Count($"case:a request of {world.Profile.Users} waits for a promotion");
            }
        }
    }

    private async Task<BlockStatus> WriteAsync(int block)
    {
        int value = world.NextValue();
        byte[] content = new byte[BlockBytes];
        Content.Fill(content, block * BlockSectors, value);
        world.Users.Sends(this, value);
        world.Trace.Log($"{this} writes {value} to block {block}");
        BlockStatus status = await disk.WriteAsync((long)block * BlockBytes, content);
        if (status == BlockStatus.Ok)
        {
            (written[block], Writes) = (value, Writes + 1);
            world.Users.Acknowledged(this, value);
        }

        return status;
    }

    private async Task<BlockStatus> ReadAsync(int block)
    {
        byte[] content = new byte[BlockBytes];
        BlockStatus status = await disk.ReadAsync((long)block * BlockBytes, content);
        if (status == BlockStatus.Ok && !HasEnded && written.TryGetValue(block, out int expected)
            && Content.ValuesOf(content, block * BlockSectors) is var values && Array.Exists(values, value => value != expected))
        {
            world.Violated(new(
                "11 a read returns the last acknowledged write",
                $"{this}: block {block} holds {string.Join(' ', values)}, not {expected}"));
        }

        return status;
    }
}
