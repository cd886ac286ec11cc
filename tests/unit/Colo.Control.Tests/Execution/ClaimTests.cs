using Colo.Contracts;
using Colo.Testing;

namespace Colo.Control.Tests.Execution;

/// <summary>
/// A compromised agent reports copies that it does not have, newer than any other, to become the primary of volumes of other nodes.
/// </summary>
public sealed class ClaimTests
{
    [Fact]
    public async Task A_former_holder_gets_only_seconds_to_delete_its_copy()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        await volume.UntilProtectedAsync();
        await using FakeAgent former = await FakeAgent.StartAsync();
        volume.Watcher.Set("node-x", former.Address);
        volume.Holders.Add("node-x");

        await volume.UntilAsync(_ => former.Service.DeleteDeadline is not null, "the former holder is called");

        former.Service.DeleteDeadline.ShouldNotBeNull().ShouldBeLessThan(DateTime.UtcNow.AddSeconds(6));
    }

    [Fact]
    public async Task An_agent_that_claims_a_volume_of_other_nodes_is_ignored()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        await volume.UntilProtectedAsync();
        VolumeRecord before = volume.Record;
        await using FakeAgent hostile = await ClaimAsync(volume, before.RecordId);

        for (int round = 0; round < 10; round++)
        {
            await volume.ReconcileAsync();
        }

        volume.Record.ShouldBe(before);
    }

    [Fact]
    public async Task A_former_holder_neither_takes_nor_stops_a_volume_without_the_users_consent()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        await volume.UntilProtectedAsync();
        VolumeRecord before = volume.Record;
        await using FakeAgent hostile = await ClaimAsync(volume, before.RecordId);
        volume.Holders.Add("node-x");

        Trust(volume, $"node-x@{before.Revision - 1}");
        VolumeOutcome outcome = await volume.UntilAsync(r => r.Status.Phase == VolumePhase.Protected, "the volume is protected");

        outcome.Status.Message.ShouldContain($"colo.dev/trust=node-x@{before.Revision}");
        volume.Record.ShouldBe(before);

        Trust(volume, $"node-x@{before.Revision}");
        await volume.UntilAsync(_ => volume.Record.Primary == "node-x", "the record is rebuilt");
    }

    [Fact]
    public async Task A_new_volume_that_an_agent_claims_waits_for_a_user()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        await using FakeAgent hostile = await ClaimAsync(volume, "r1");

        VolumeOutcome outcome = await volume.ReconcileAsync();

        outcome.Status.Message.ShouldContain("there is none, and node-x reports a copy of the volume");
        volume.Records.Read().ShouldBeNull();

        // A user trusts that copy.
        volume.Holders.Add("node-x");
        await volume.ReconcileAsync();
        volume.Record.Primary.ShouldBe("node-x");
    }

    /// <summary>Exhausted numbers would block failovers, and the writes of a primary that loses its secondary.</summary>
    [Theory]
    [InlineData(1L << 50, 1)]
    [InlineData(1, 1L << 50)]
    public async Task The_agent_of_a_secondary_cannot_use_up_the_numbers_of_a_volume(long revision, long term)
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        await volume.UntilProtectedAsync();
        VolumeRecord before = volume.Record;
        await using FakeAgent hostile = await FakeAgent.StartAsync();
        hostile.Service.Volumes =
        [
            new VolumeStatus
            {
                Uid = VolumeFixture.Uid, Node = before.Secondary, Role = Role.Secondary, State = ReplicaState.Running, Term = 1,
                HighestTerm = term,
                RecordId = before.RecordId, RecordRevision = revision, SizeBytes = 16 << 20, Generation = "hostile",
            },
        ];
        volume.Watcher.Set(before.Secondary, hostile.Address);
        await Eventually.TrueAsync(
            () => volume.Watcher.Describe(before.Secondary).Volumes.Any(v => v.Generation == "hostile"), "the report is heard");

        for (int round = 0; round < 10; round++)
        {
            await volume.ReconcileAsync();
        }

        volume.Record.Term.ShouldBe(before.Term);
        volume.Record.Revision.ShouldBeLessThan(before.Revision + 100);
    }

    private static void Trust(VolumeFixture volume, string consent) => volume.Volume = volume.Volume with
    {
        Metadata = volume.Volume.Metadata with { Annotations = new Dictionary<string, string> { [ReportTrust.Annotation] = consent } },
    };

    private static async Task<FakeAgent> ClaimAsync(VolumeFixture volume, string recordId)
    {
        FakeAgent hostile = await FakeAgent.StartAsync();
        hostile.Service.Volumes =
        [
            new VolumeStatus
            {
                Uid = VolumeFixture.Uid, Node = "node-x", Role = Role.Primary, State = ReplicaState.Degraded,
                Term = 1000, HighestTerm = 1000,
                RecordId = recordId,
                RecordRevision = 1000, SecondaryState = SecondaryState.Stale, SizeBytes = 16 << 20,
            },
        ];
        volume.Watcher.Set("node-x", hostile.Address);
        await Eventually.TrueAsync(() => volume.Watcher.NodesOf(VolumeFixture.Uid).Contains("node-x"), "the claim is heard");
        return hostile;
    }
}
