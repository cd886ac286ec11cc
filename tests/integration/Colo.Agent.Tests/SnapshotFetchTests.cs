using Colo.Contracts;
using Colo.Testing;

namespace Colo.Agent.Tests;

public class SnapshotFetchTests
{
    [Fact]
    public async Task A_fetch_continues_after_its_agent_was_killed()
    {
        await using AgentPair pair = await AgentPair.StartAsync();
        string uid = await pair.CreateAsync("fetched");
        (await Guest.IoAsync(pair.A.GuestUri(uid), "write -P 16 0 2M", "write -P 32 2M 1M")).EnsureSuccess();
        await pair.CutAsync(uid, 1, withSecondary: false);
        await Guest.WriteAsync(pair.A.GuestUri(uid), 48, "0", "3M");
        await pair.CutAsync(uid, 2);
        await using DelayingRelay cut = new(pair.A.ReplicationAddress) { MaxReplyBytes = 5 << 19 };
        (await FetchAsync(pair, uid, cut.Address)).Failure.ShouldContain("a read from the other copy");

        // From now on, the part that was fetched already is unreadable.
        await pair.B.KillAsync();
        await pair.A.FlipInLayerAsync(uid, 1, 16);
        await pair.B.StartAsync();

        (await FetchAsync(pair, uid, pair.A.ReplicationAddress)).Failure.ShouldBeEmpty();
        await Guest.ExpectAsync(await pair.B.SnapshotUriAsync(uid, 1), 16, "0", "2M");
        await Guest.ExpectAsync(await pair.B.SnapshotUriAsync(uid, 1), 32, "2M", "1M");
    }

    private static async Task<SnapshotReport> FetchAsync(AgentPair pair, string uid, string address)
    {
        SnapshotReport? report = await pair.A.FindSnapshotAsync(uid, 1);
        SnapshotLocation source = new() { Node = "a", Address = address, Export = ExportTicket.Bind(report!.Export, "b") };
        await pair.B.Client.FetchSnapshotAsync(
            new() { Uid = uid, Snapshot = report.Snapshot, Source = source, CommonId = SnapshotIdentity.IdOf(2) });
        await Eventually.TrueAsync(
            async () => (report = await pair.B.FindSnapshotAsync(uid, 1)) is { Stage: SnapshotStage.Complete } or { Failure.Length: > 0 },
            "the fetch ends");
        return report;
    }
}
