using Colo.Contracts;
using Colo.Testing;

namespace Colo.Agent.Tests;

/// <summary>The record must not say InSync while the primary acknowledges writes without its secondary.</summary>
[Trait("Run", "rare")]
public class FalseInSyncTests
{
    [Fact]
    public async Task A_late_record_update_of_a_former_agent_process_is_rejected()
    {
        await using AgentPair pair = await AgentPair.StartAsync();
        string uid = await CreateDegradedAsync(pair);
        VolumeRecord seenByFormerProcess = pair.Record(uid);

        await pair.A.KillAsync();
        await pair.A.StartAsync();
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x22, "0", "4k");

        TryRecordInSync(pair, seenByFormerProcess).ShouldBeFalse();
    }

    [Fact]
    public async Task A_degraded_primary_corrects_a_record_that_was_edited_to_InSync()
    {
        await using AgentPair pair = await AgentPair.StartAsync();
        string uid = await CreateDegradedAsync(pair);

        TryRecordInSync(pair, pair.Record(uid)).ShouldBeTrue();

        await Eventually.TrueAsync(() => pair.Record(uid).SecondaryState == SecondaryState.Stale, "the record says Stale again");
    }

    [Fact]
    public async Task A_degraded_primary_corrects_an_edit_to_InSync_after_it_has_lost_its_cache()
    {
        await using AgentPair pair = await AgentPair.StartAsync();
        string uid = await CreateDegradedAsync(pair);
        await pair.A.KillAsync();
        string memory = Directory.CreateDirectory(Path.Combine(pair.A.BufferDirectory, pair.A.Node, uid)).FullName;
        await File.WriteAllTextAsync(Path.Combine(memory, "flush.slow"), "");
        TryRecordInSync(pair, pair.Record(uid)).ShouldBeTrue();
        long edited = pair.Record(uid).Revision;

        await pair.A.StartAsync();

        await Eventually.TrueAsync(() => pair.Record(uid).SecondaryState == SecondaryState.Stale, "the record says Stale again");
        pair.Record(uid).Revision.ShouldBe(edited + 1, "the primary must never write InSync itself");
    }

    private static async Task<string> CreateDegradedAsync(AgentPair pair)
    {
        string uid = await pair.CreateAsync("v");
        await pair.B.KillAsync();
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x11, "0", "4k");
        return uid;
    }

    private static bool TryRecordInSync(AgentPair pair, VolumeRecord expected) => new VolumeRecordFile(pair.ArbiterDirectory, expected.Uid)
        .TryReplace(expected, expected with { SecondaryState = SecondaryState.InSync }).Done;
}
