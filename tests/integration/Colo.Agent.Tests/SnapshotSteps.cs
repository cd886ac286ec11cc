using Colo.Contracts;
using Colo.Testing;

namespace Colo.Agent.Tests;

/// <summary>The control plane's calls for snapshots. A snapshot is named by a number, which is also its time.</summary>
internal static class SnapshotSteps
{
    private const int GrainBytes = 16 << 10;

    public static async Task CutAsync(this AgentPair pair, string uid, int number, bool withSecondary = true)
    {
        SnapshotIdentity snapshot = new() { Id = SnapshotIdentity.IdOf(number), Owner = "owner", TimeUnixMilliseconds = number };
        foreach (CutStep step in new[] { CutStep.Prepare, CutStep.Switch, CutStep.Complete })
        {
            CutSnapshotRequest request = new() { Uid = uid, Term = 1, Step = step, Snapshot = snapshot, WithSecondary = withSecondary };
            await pair.A.Client.CutSnapshotAsync(request);
            if (withSecondary && step != CutStep.Switch)
            {
                await pair.B.Client.CutSnapshotAsync(request);
            }
        }
    }

    public static async Task<SnapshotReport?> FindSnapshotAsync(this AgentUnderTest agent, string uid, int number) =>
        (await agent.Client.ListSnapshotsAsync(new() { Uid = uid })).Snapshots.SingleOrDefault(report => report.Snapshot.Number == number);

    public static async Task<string> SnapshotUriAsync(this AgentUnderTest agent, string uid, int number) =>
        $"nbd://{agent.ReplicationAddress}/"
        + ExportTicket.Bind((await agent.FindSnapshotAsync(uid, number)).ShouldNotBeNull().Export, ExportTicket.BackupReader);

    public static async Task RemoveSnapshotAsync(this AgentUnderTest agent, string uid, int number)
    {
        await agent.Client.RemoveSnapshotAsync(new() { Uid = uid, Id = SnapshotIdentity.IdOf(number) });
        await Eventually.TrueAsync(() => !File.Exists(LayerOf(agent, uid, number)), "the layer is deleted");
    }

    /// <summary>Flips a bit in the first saved grain that has this pattern. A second call undoes that.</summary>
    public static async Task FlipInLayerAsync(this AgentUnderTest agent, string uid, int number, byte pattern)
    {
        await using FileStream layer = new(LayerOf(agent, uid, number), FileMode.Open, FileAccess.ReadWrite, FileShare.ReadWrite);
        byte[] grain = new byte[GrainBytes];
        do
        {
            await layer.ReadExactlyAsync(grain);
        }
        while (grain.AsSpan(1).ContainsAnyExcept(pattern));

        layer.Position -= GrainBytes;
        layer.WriteByte((byte)(grain[0] ^ 1));
    }

    private static string LayerOf(AgentUnderTest agent, string uid, int number) =>
        Path.Combine(agent.PoolDirectory, uid, $"snapshot-{SnapshotIdentity.IdOf(number)}.layer");
}
