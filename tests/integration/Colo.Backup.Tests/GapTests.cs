using static Colo.Backup.Tests.TestTarget;

namespace Colo.Backup.Tests;

/// <summary>Backups of snapshots with blocks that a copy cannot read.</summary>
public sealed class GapTests : IAsyncLifetime
{
    private const int Block = 4096, Gap = Blob + Block;

    private readonly TestTarget target = new();
    private readonly byte[] bytes = RandomBytes(4 * Blob);

    public async ValueTask InitializeAsync() => await target.StartAsync();

    public ValueTask DisposeAsync() => target.DisposeAsync();

    [Fact]
    public async Task A_backup_with_a_gap_lists_it_and_returns_zeroes_only_on_request()
    {
        UploadBackupReply reply = await target.UploadAsync(Serve(1, at => at == Gap, at => at is Gap or 0));

        reply.Unreadable.Ranges.ShouldBe([new LostRange { OffsetBytes = Gap, LengthBytes = Block }]);
        await target.StartAsync();
        (await target.Api.ListAsync(new())).Backups.Single().Unreadable.ShouldBe(reply.Unreadable);
        (await target.CheckAsync(reply.Reference)).Damage.ShouldBe(reply.Unreadable);
        (await target.OpenAsync(reply.Reference)).Failure.Reason.ShouldBe(UnreadableBlocks.Reason);
        (await target.OpenAsync(reply.Reference, random: true)).Failure.Message.ShouldContain($"{Gap}+{Block}");
        (await target.OpenAsync(reply.Reference, skipDamaged: true)).Skipped.ShouldBe(reply.Unreadable);
        bytes.AsSpan(Gap, Block).Clear();
        (await target.RestoreAsync(reply.Reference, skipDamaged: true)).ShouldBe(bytes);

        string tags = await target.ResticAsync("snapshots", "--json");
        tags.ShouldContain($"\"unreadable={Gap}+{Block}\"");
        tags.ShouldNotContain("\"snapshot-id=", customMessage: "a former release would take it for a complete backup");
        await target.ResticAsync("restore", "latest", "--target", target.Temp.File("out"));
        (await File.ReadAllBytesAsync(target.Temp.File("out/incomplete-disk.raw"))).ShouldBe(bytes);
    }

    [Fact]
    public async Task A_healed_block_reaches_the_next_backup_and_replaces_the_backup_that_lacked_it()
    {
        UploadBackupRequest first = Serve(1, at => at == Gap);
        string lacking = (await target.UploadAsync(first)).Reference;
        (await target.UploadAsync(first)).Reference.ShouldBe(lacking);

        UploadBackupReply next = await target.UploadAsync(target.Agent.Serve(2, ComputedDisk.Of(bytes), (1, [])));
        UploadBackupReply again = await target.UploadAsync(Serve(1, _ => false));

        (next.DoneBytes, again.DoneBytes).ShouldBe((Blob, Blob));
        (await target.RestoreAsync(next.Reference)).ShouldBe(bytes);
        (await target.RestoreAsync(again.Reference)).ShouldBe(bytes);
        (await target.Api.ListAsync(new())).Backups.Select(backup => backup.Reference).ShouldBe([again.Reference, next.Reference]);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task A_backup_waits_for_a_copy_that_may_have_the_block(bool isNamed)
    {
        UploadBackupRequest both = Serve(1, at => at == Gap, at => at == 0), one = new(both);
        one.Sources[0].AllNodesAnswer = isNamed;
        one.Sources[1].Export = "ticket/unknown";
        if (!isNamed)
        {
            one.Sources.RemoveAt(1);
        }

        (await target.FailAsync(one)).Reason.ShouldBe("SourceUnavailable");

        (await target.RestoreAsync((await target.UploadAsync(both)).Reference)).ShouldBe(bytes);
    }

    [Fact]
    public async Task Countless_gaps_are_listed_as_ranges_that_cover_them()
    {
        UploadBackupRequest request = target.Agent.Serve(1, new BadBlocks(RandomBytes(9 * MiB), at => at % (2 * Block) == 0));
        request.Sources[0].AllNodesAnswer = true;

        BackupDamage gaps = (await target.UploadAsync(request)).Unreadable;

        gaps.Ranges.Count.ShouldBe(1000);
        Enumerable.Range(0, 9 * MiB / (2 * Block)).Select(i => i * 2L * Block)
            .ShouldAllBe(at => gaps.Ranges.Any(range => range.OffsetBytes <= at && at + Block <= range.OffsetBytes + range.LengthBytes));
    }

    /// <param name="copies">For each copy, whether the block at an offset is damaged.</param>
    private UploadBackupRequest Serve(int number, params Func<long, bool>[] copies)
    {
        UploadBackupRequest[] served = Array.ConvertAll(copies, isBad => target.Agent.Serve(number, new BadBlocks(bytes, isBad)));
        UploadBackupRequest request = new(served[0]) { Sources = { served.Skip(1).Select(other => other.Sources[0]) } };
        request.Sources.ToList().ForEach(source => source.AllNodesAnswer = true);
        return request;
    }

    private sealed class BadBlocks(byte[] content, Func<long, bool> isBad) : ForwardingBlockDevice(ComputedDisk.Of(content))
    {
        public override ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination) =>
            new BlockRange(offsetBytes, destination.Length).Split(Block).Any(block => isBad(block.Offset))
                ? new(BlockStatus.IoError)
                : base.ReadAsync(offsetBytes, destination);
    }
}
