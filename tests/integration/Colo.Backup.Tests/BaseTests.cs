using Colo.Nbd.Client;
using Grpc.Core;
using static Colo.Backup.Tests.TestTarget;

namespace Colo.Backup.Tests;

/// <summary>Opens and uploads with a snapshot that has the content of a backup under another ID, as a standby has.</summary>
public sealed class BaseTests : IAsyncLifetime
{
    private const int Piece = 32 << 10, Applied = 100;

    private readonly TestTarget target = new();
    private readonly byte[] first = RandomBytes(8 * Blob);
    private string one = "";

    public async ValueTask InitializeAsync()
    {
        await target.StartAsync();
        Array.Clear(first, 6 * Blob, Blob);
        one = (await target.UploadAsync(target.Agent.Serve(1, ComputedDisk.Of(first)))).Reference;
    }

    public ValueTask DisposeAsync() => target.DisposeAsync();

    [Fact]
    public async Task A_standby_reads_only_the_blobs_that_differ_also_from_a_forgotten_base()
    {
        byte[] second = [.. first, .. new byte[Blob], .. RandomBytes(4096, seed: 2)];
        second[Blob]++;
        Array.Clear(second, 3 * Blob, Blob);
        string two = await UploadAsync(2, second, new(Blob, 1), new(3 * Blob, Blob), new(8 * Blob, Blob + 4096));
        byte[] third = [.. second];
        third[Blob + Piece]++;
        string three = await UploadAsync(3, third, new BlockRange(Blob + Piece, 1));
        await target.StartAsync();

        (await ApplyAsync(two, Base(one), first, second)).ShouldBe([new(Blob, Blob), new(3 * Blob, Blob), new(9 * Blob, 4096)]);
        (await ApplyAsync(three, Base(one), first, third)).Count.ShouldBe(3);

        // A read of anything but the differences would find this damage, and leave a note.
        Flip(target.Files("data")[0], 100);
        await target.ForgetAsync(new() { Reference = two });
        (await ApplyAsync(three, Base(two), second, third)).ShouldBe([new(Blob + Piece, Piece)]);
        target.Files("damaged").ShouldBeEmpty();
    }

    [Fact]
    public async Task A_base_may_be_in_another_repository_and_if_it_is_gone_its_snapshot_is_compared()
    {
        byte[] second = [.. first, .. new byte[Blob], .. RandomBytes(Blob, seed: 2)];
        second[2 * Blob]++;
        Array.Clear(second, 4 * Blob, Blob);
        second[6 * Blob]++;
        UploadBackupRequest request = target.Agent.Serve(2, ComputedDisk.Of(second));
        request.Repository = "team/volume-2";
        string two = (await target.UploadAsync(request)).Reference;
        BlockRange[] expected = [new(2 * Blob, Blob), new(4 * Blob, Blob), new(6 * Blob, Blob), new(9 * Blob, Blob)];
        (await ApplyAsync(two, Base(one), first, second)).ShouldBe(expected);

        await target.ForgetAsync(new() { Reference = one });
        await target.StartAsync();
        BackupBase gone = Base(one);
        (await OpenAsync(two, gone)).Failure.Reason.ShouldBe("SourceUnavailable");

        gone.Sources.Add(target.Agent.Serve(Applied, ComputedDisk.Of(first)).Sources);
        await Eventually.TrueAsync(async () => (await OpenAsync(two, gone)).Location is not null, "opened with a source");
        (await ApplyAsync(two, gone, first, second)).ShouldBe(expected);
    }

    [Fact]
    public async Task Only_the_named_base_is_served_and_former_exports_are_closed()
    {
        List<SnapshotLocation> opened = [];
        for (int number = Applied; number < Applied + 3; number++)
        {
            opened.Add((await OpenAsync(one, Base(one, number))).Location.For("node-a"));
        }

        await (await ConnectAsync(opened[2], opened[2].ChangesSince(SnapshotIdentity.IdOf(Applied + 2)))).DisposeAsync();
        await Should.ThrowAsync<NbdClientException>(() => ConnectAsync(opened[2], opened[2].ChangesSince(SnapshotIdentity.IdOf(Applied))));
        await Should.ThrowAsync<NbdClientException>(() => ConnectAsync(opened[0], opened[0].Export));
        (await Should.ThrowAsync<RpcException>(() => OpenAsync(one, new() { SnapshotId = "x" }))).Status.Detail.ShouldContain("base.");
    }

    [Fact]
    public async Task A_promoted_standby_continues_from_its_base_past_the_later_backups_of_the_former_site()
    {
        for (int number = 2; number < 20; number++)
        {
            await UploadAsync(number, [(byte)number, .. first[1..]], new BlockRange(0, 1));
        }

        await target.StartAsync();
        byte[] promoted = [.. first];
        promoted[MiB]++;
        UploadBackupRequest request = target.Agent.Serve(Applied + 1, ComputedDisk.Of(promoted), (Applied, [new(MiB, 1)]));
        request.Base = Base(one);
        UploadBackupReply continued = await target.UploadAsync(request);
        continued.DoneBytes.ShouldBe(Blob);
        (await target.RestoreAsync(continued.Reference)).ShouldBe(promoted);

        // The source no longer has the base's snapshot.
        request = target.Agent.Serve(Applied + 2, ComputedDisk.Of(promoted));
        request.Base = Base(one);
        UploadBackupReply whole = await target.UploadAsync(request);
        whole.DoneBytes.ShouldBe(7 * Blob);
        whole.StoredBytes.ShouldBeLessThan(Piece);
        (await target.RestoreAsync(whole.Reference)).ShouldBe(promoted);
    }

    private static BackupBase Base(string reference, int number = Applied) =>
        new() { SnapshotId = SnapshotIdentity.IdOf(number), Reference = reference };

    private static Task<NbdClientDevice> ConnectAsync(SnapshotLocation location, string export) =>
        NbdClient.ConnectAsync(new NbdClientOptions { Endpoint = NbdEndpoint.Unix(location.Address["unix:".Length..], export) });

    private async Task<string> UploadAsync(int number, byte[] bytes, params BlockRange[] changes) =>
        (await target.UploadAsync(target.Agent.Serve(number, ComputedDisk.Of(bytes), (number - 1, changes)))).Reference;

    private async Task<OpenBackupReply> OpenAsync(string reference, BackupBase since)
    {
        OpenBackupReply reply = new();
        await Eventually.TrueAsync(
            async () => (reply = await target.Api.OpenAsync(new() { Reference = reference, Base = since }))
                is not { Location: null, Failure: null },
            "opened");
        return reply;
    }

    /// <summary>Copies the differences onto the former content, which must give the expected one.</summary>
    private async Task<List<BlockRange>> ApplyAsync(string reference, BackupBase since, byte[] former, byte[] expected)
    {
        OpenBackupReply reply = await OpenAsync(reference, since);
        SnapshotLocation location = reply.Location.ShouldNotBeNull(reply.ToString()).For("node-a");
        await using NbdClientDevice changes = await ConnectAsync(location, location.ChangesSince(since.SnapshotId));
        await using NbdClientDevice disk = await ConnectAsync(location, location.Export);
        List<BlockExtent> extents = [];
        (await changes.GetExtentsAsync(new(0, changes.LengthBytes), extents)).ShouldBe(BlockStatus.Ok);
        List<BlockRange> ranges = [.. extents.Where(extent => extent.Kind == ExtentKind.Data).Select(extent => extent.Range)];
        Array.Resize(ref former, expected.Length);
        byte[] applied = [.. former];
        foreach (BlockRange range in ranges)
        {
            await disk.ReadExactlyAsync(range.Offset, applied.AsMemory((int)range.Offset, (int)range.Length));
        }

        await Task.Yield();
        applied.AsSpan().SequenceEqual(expected).ShouldBeTrue();
        return ranges;
    }
}
