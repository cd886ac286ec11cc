using Colo.Blocks;
using Colo.Replication.Tests.Kit;
using Colo.Testing;
using Microsoft.Extensions.Time.Testing;

namespace Colo.Replication.Tests;

/// <summary>A repair compares the extents in doubt, and copies only the grains that differ.</summary>
public sealed class ComparisonTests
{
    private const int Extent = ActivityLog.MinExtentBytes;
    private const int Grain = 4096;
    private const int Different = (1 << 20) + Grain;

    [Theory]
    [InlineData(true, Grain)]
    [InlineData(false, Extent)]
    public async Task A_resync_sends_only_what_differs_if_the_secondary_offers_digests(bool offersDigests, long sentBytes)
    {
        await using LineagePair pair = await WithExtentInDoubtAsync();

        await pair.AttachAsync(pair.A, pair.B, AttachMode.Auto, link => link.Digests = offersDigests ? DigestsOf(pair) : null);

        (await pair.A.Primary.ResyncCompletion).ShouldBeTrue();
        pair.Link.SentBytes.ShouldBe(sentBytes);
        pair.ShouldBeEqual();
    }

    [Fact]
    public async Task Equal_grains_keep_their_marks_if_the_secondary_fails_to_flush()
    {
        await using LineagePair pair = await WithExtentInDoubtAsync();
        pair.B.Disk.Fault = (op, _) => op == "flush" && pair.Link.SentBytes > 0 ? BlockStatus.IoError : BlockStatus.Ok;

        await pair.AttachAsync(pair.A, pair.B, AttachMode.Auto, link => link.Digests = DigestsOf(pair));

        (await pair.A.Primary.ResyncCompletion).ShouldBeFalse();
        pair.A.Lineage.DirtyBytes.ShouldBe(Extent);
    }

    [Fact]
    public async Task A_range_in_which_the_secondary_hung_is_overwritten_by_the_next_resync()
    {
        await using LineagePair pair = await WithExtentInDoubtAsync();
        TaskCompletionSource hangs = new(TaskCreationOptions.RunContinuationsAsynchronously), answer = new();
        MemoryDisk hanging = new(Extent) { Gate = (_, offset) => offset == 0 ? HangAsync() : Task.CompletedTask };
        await pair.AttachAsync(pair.A, pair.B, AttachMode.Auto, link => link.Digests = new DigestDevice(hanging));
        await hangs.Task;
        pair.LoseLink();
        (await pair.A.Primary.ResyncCompletion).ShouldBeFalse();
        await pair.DegradedAsync(pair.A);

        await pair.AttachAsync(pair.A, pair.B, AttachMode.Auto, link => link.Digests = new DigestDevice(hanging));

        await Eventually.TrueAsync(() => pair.A.Primary.ResyncProgress is { State: ResyncState.Completed }, "the resync ends");
        pair.ShouldBeEqual();

        Task HangAsync()
        {
            hangs.TrySetResult();
            return answer.Task;
        }
    }

    [Fact]
    public async Task The_guest_reads_and_writes_a_range_while_a_recopy_compares_it()
    {
        await using LineagePair pair = await LineagePair.RunningAsync(p => p.Reopens = 0);
        await pair.A.Primary.WriteAsync(0, Extent, 0x11);
        await pair.KillAsync(pair.A);
        pair.A.Disk.Content[Different] = pair.A.Disk.Content[Extent - 1] = 0x99;
        await pair.OpenPrimaryAsync(pair.A);
        TaskCompletionSource answer = new();
        LoopLink slow = new(DigestsOf(pair), "b") { ReturnGate = (_, offset) => offset > 0 ? answer.Task : Task.CompletedTask };
        await pair.AttachAsync(pair.A, pair.B, AttachMode.Rejoin, link => link.Digests = slow);
        await Eventually.TrueAsync(() => slow.Log.Count == 5, "the key and four ranges are requested");

        byte[] read = new byte[Grain];
        (await pair.A.Primary.ReadAsync(Different, read)).ShouldBe(BlockStatus.Ok);
        await pair.A.Primary.WriteAsync(Extent - Grain, 512, 0x22);
        answer.SetResult();

        (await pair.A.Primary.ResyncCompletion).ShouldBeTrue();
        pair.A.Primary.ResyncProgress!.CopiedBytes.ShouldBeInRange(Grain, 2 * Grain);
        new[] { read[0], pair.A.Disk.Content[Extent - Grain], pair.A.Disk.Content[Extent - 1] }.ShouldBe([0x11, 0x22, 0x11]);
        pair.ShouldBeEqual();
    }

    [Theory, InlineData(0, 8, 32), InlineData(3, 64, 64)]
    public async Task Comparisons_grow_only_while_they_are_fast(int secondsEach, int fewest, int most)
    {
        FakeTimeProvider time = new();
        await using LineagePair pair = await WithExtentInDoubtAsync(p => (p.Time, p.PeerTimeout) = (time, TimeSpan.FromHours(1)));
        LoopLink digests = new(DigestsOf(pair), "b")
        {
            Gate = (_, _) =>
            {
                time.Advance(TimeSpan.FromSeconds(secondsEach));
                return Task.CompletedTask;
            },
        };

        await pair.AttachAsync(pair.A, pair.B, AttachMode.Auto, link => link.Digests = digests);

        (await pair.A.Primary.ResyncCompletion).ShouldBeTrue();
        (digests.Log.Count - 1).ShouldBeInRange(fewest, most);
    }

    [Fact]
    public async Task A_resync_stops_comparing_if_three_connections_deliver_a_key_but_no_digest()
    {
        await using LineagePair pair = await WithExtentInDoubtAsync();
        int keys = 0;
        MemoryDisk digests = new(Extent)
        {
            Fault = (_, offset) =>
            {
                Interlocked.Add(ref keys, offset == 0 ? 1 : 0);
                return offset == 0 ? BlockStatus.Ok : BlockStatus.IoError;
            },
        };

        await pair.AttachAsync(pair.A, pair.B, AttachMode.Auto, link => link.Digests = digests);

        (await pair.A.Primary.ResyncCompletion).ShouldBeTrue();
        keys.ShouldBeInRange(3, 4, "another worker may connect while the third one closes");
        pair.ShouldBeEqual();
    }

    [Theory]
    [InlineData(0, 32)]
    [InlineData(24, 16)]
    [InlineData(16, 8)]
    [InlineData(16, 65552)]
    [InlineData(1 << 20, 16)]
    public async Task A_read_of_digests_that_is_unaligned_too_long_or_outside_is_rejected(long offsetBytes, int lengthBytes) =>
        (await new DigestDevice(new MemoryDisk(17 << 20)).ReadAsync(offsetBytes, new byte[lengthBytes]))
            .ShouldBe(BlockStatus.InvalidArgument);

    private static DigestDevice DigestsOf(LineagePair pair) => new(pair.B.Device);

    /// <summary>The secondary has lost power, and with it one byte of a hot extent.</summary>
    private static async Task<LineagePair> WithExtentInDoubtAsync(Action<LineagePair>? prepare = null)
    {
        LineagePair pair = await LineagePair.RunningAsync(prepare);
        await pair.A.Primary.WriteAsync(0, Extent, 0x11);
        pair.LoseLink();
        await pair.DegradedAsync(pair.A);
        await pair.KillAsync(pair.B, withMachine: true);
        pair.B.Disk.Content[Different + Grain - 1] = 0;
        await pair.OpenSecondaryAsync(pair.B);
        return pair;
    }
}
