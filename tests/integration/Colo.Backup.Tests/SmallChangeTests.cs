using System.Text.Json.Nodes;
using static Colo.Backup.Tests.TestTarget;

namespace Colo.Backup.Tests;

/// <summary>Backups whose blocks are split into pieces.</summary>
public sealed class SmallChangeTests : IAsyncLifetime
{
    private const int Write = 4096, Piece = 32 << 10;

    private readonly TestTarget target = new();
    private readonly Random random = new(1);
    private byte[] bytes = [.. RandomBytes(4 * Blob), .. new byte[(2 * Blob) + Write]];
    private UploadBackupRequest request = null!;
    private int number;

    public async ValueTask InitializeAsync() => await target.StartAsync();

    public ValueTask DisposeAsync() => target.DisposeAsync();

    [Fact]
    public async Task A_second_write_to_a_block_uploads_one_piece_until_all_of_the_block_changes()
    {
        await UploadAsync();
        (await UploadAsync(new BlockRange(Blob, Write))).DoneBytes.ShouldBe(Blob);
        await target.StartAsync();
        UploadBackupReply small = await UploadAsync(new BlockRange(Blob + (5 * Piece), Write));
        small.DoneBytes.ShouldBe(Piece);
        small.StoredBytes.ShouldBeInRange(Piece, Piece + Write);
        (await target.RestoreAsync(small.Reference)).ShouldBe(bytes);

        await UploadAsync(new BlockRange(Blob, Blob));
        (await UploadAsync(new BlockRange(Blob, Write))).DoneBytes.ShouldBe(Blob);
    }

    [Fact]
    public async Task A_lost_piece_and_a_lost_tree_are_stored_again_although_the_parent_is_gone()
    {
        string parent = (await UploadAsync()).Reference;
        await UploadAsync(new(Blob, Write), new(5 * Blob, Write));
        string reference = (await UploadAsync(new BlockRange(Blob + Piece, Write))).Reference;
        await target.ForgetAsync(new() { Reference = parent });
        await target.ForgetAsync(new() { Repository = Repository, SnapshotId = SnapshotIdentity.IdOf(2) });

        Flip(target.Files("data").Single(pack => pack.Length is > Piece and < Blob), 100);
        (await target.CheckAsync(reference)).Damage.Ranges.ShouldBe([new LostRange { OffsetBytes = Blob + Piece, LengthBytes = Piece }]);
        UploadBackupReply healed = await target.UploadAsync(request);
        (healed.Reference, healed.DoneBytes).ShouldBe((reference, Piece));

        Array.ForEach([.. target.Files("data").Where(pack => pack.Length < Piece)], tree => tree.Delete());
        (await target.UploadAsync(request)).Reference.ShouldBe(reference);
        (await target.RestoreAsync(reference)).ShouldBe(bytes);
    }

    [Fact]
    public async Task An_upload_does_not_trust_its_kept_index_after_a_pack_has_vanished()
    {
        await UploadAsync();
        await UploadAsync(new BlockRange(0, Write));
        target.Files("data")[0].Delete();

        UploadBackupReply next = await UploadAsync(new BlockRange(0, Write));

        await target.StartAsync();
        (await target.RestoreAsync(next.Reference)).ShouldBe(bytes);
    }

    [Fact, Trait("Run", "rare")]
    public async Task Repeated_scattered_writes_upload_at_most_16_times_their_size_and_restic_restores_them_sparse()
    {
        const int Writes = 1000, DataBytes = 100 * MiB;
        bytes = [.. RandomBytes(DataBytes), .. new byte[DataBytes]];
        string reference = (await UploadAsync()).Reference;
        for (int round = 1; round <= 5; round++)
        {
            UploadBackupReply reply = await UploadAsync(
                [.. Enumerable.Range(0, Writes).Select(_ => new BlockRange(random.Next(DataBytes / Write) * Write, Write))]);
            double factor = (double)reply.StoredBytes / (Writes * Write);
            TestContext.Current.TestOutputHelper!.WriteLine($"round {round}: {factor:F1} times");
            (round == 1 || factor <= 16).ShouldBeTrue($"{factor} in round {round}");
            reference = reply.Reference;
        }

        await target.ResticAsync("forget", "--keep-last", "1", "--prune", "--max-unused", "0");
        await target.ShouldHoldAsync(reference, bytes);
        reference = (await UploadAsync(new BlockRange(DataBytes + MiB, Write))).Reference;
        await target.ResticAsync("restore", reference.Split('/')[^1], "--sparse", "--verify", "--target", target.Temp.File("out"));
        string restored = target.Temp.File("out/disk.raw");
        (await File.ReadAllBytesAsync(restored)).AsSpan().SequenceEqual(bytes).ShouldBeTrue();
        int.Parse((await Tool.RunAsync("stat", "--format=%b", restored)).EnsureSuccess(), provider: null)
            .ShouldBeLessThan((DataBytes + MiB) / 512);

        // A release that knows no split blocks rejects a tree whose number of blobs does not match the size.
        string tree = $"{JsonNode.Parse(await target.ResticAsync("cat", "snapshot", reference.Split('/')[^1]))!["tree"]}";
        JsonNode.Parse(await target.ResticAsync("cat", "blob", tree))!["nodes"]![0]!["content"]!.AsArray().Count
            .ShouldBeGreaterThan(bytes.Length / Blob);
    }

    [Fact, Trait("Run", "rare")]
    public async Task Each_backup_is_right_after_random_writes_trims_growth_restarts_and_prunes()
    {
        await UploadAsync();
        for (int round = 0; round < 150; round++)
        {
            List<BlockRange> changes = [];
            if (random.Next(10) == 0)
            {
                changes.Add(new(bytes.Length, Write * random.Next(1, 200)));
                Array.Resize(ref bytes, (int)changes[0].End);
            }

            for (int i = random.Next(4); i > 0; i--)
            {
                int offset = random.Next(bytes.Length);
                changes.Add(new(offset, Math.Min(bytes.Length - offset, random.Next(1, 2 << random.Next(21)))));
            }

            await (random.Next(30) == 0 ? target.StartAsync() : Task.CompletedTask);
            await (random.Next(40) == 0 ? target.ResticAsync("forget", "--keep-last", "1", "--prune") : Task.CompletedTask);
            string reference = (await UploadAsync([.. changes], trims: random.Next(3) == 0, lists: random.Next(15) > 0)).Reference;
            (await target.RestoreAsync(reference)).AsSpan().SequenceEqual(bytes).ShouldBeTrue($"round {round}");
        }

        await target.ShouldHoldAsync((await UploadAsync()).Reference, bytes);
    }

    private Task<UploadBackupReply> UploadAsync(params BlockRange[] changes) => UploadAsync(changes, trims: false, lists: true);

    /// <summary>Overwrites these ranges, and backs up the result.</summary>
    private Task<UploadBackupReply> UploadAsync(BlockRange[] changes, bool trims, bool lists)
    {
        bytes = [.. bytes];
        foreach (BlockRange range in changes)
        {
            (trims ? new byte[range.Length] : RandomBytes((int)range.Length, random.Next())).CopyTo(bytes, range.Offset);
        }

        request = target.Agent.Serve(++number, ComputedDisk.Of(bytes), lists ? (number - 1, changes) : null);
        return target.UploadAsync(request);
    }
}
