using Colo.Contracts;
using Colo.Control;
using Colo.Testing;

namespace Colo.Control.Tests.Execution;

/// <summary>Comparisons of both copies, begun by a control plane on real agents.</summary>
public sealed class VerifyTests
{
    [Fact]
    public async Task A_difference_is_repaired_on_request_and_the_result_survives_both_the_agent_and_the_control_plane()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        await volume.UntilProtectedAsync();
        await Guest.WriteAsync(volume.GuestUri(), 0x71);
        Divergence.Cause(volume[volume.Record.Secondary].DiskPath(VolumeFixture.Uid));

        volume.Intent = VolumeIntent.None with { Verify = "mine" };
        VerifyStatus done = (await volume.UntilAsync(r => r.Status.Verify is { Id: "mine", State: VerifyState.Completed }, "verified"))
            .Status.Verify!;

        volume.Settled.Single(s => s.Verb == RequestVerb.Verify).Done.ShouldBeTrue();
        done.DifferentBytes.Bytes.ShouldBe(64 << 10);
        done.Percent.ShouldBe(100);
        done.LastCompleted.ShouldNotBeNull().ShouldBe(done.Ended!.Value);

        await volume[volume.Record.Primary].KillAsync();
        volume.RestartReconciler();
        (await volume.UntilAsync(r => r.Seen.Record!.Term == 2 && r.Status.Phase != VolumePhase.FailingOver, "the other node serves"))
            .Status.Verify.ShouldBe(done);
    }

    [Fact]
    public async Task A_saved_block_outlasts_both_copies_that_differed_and_a_choice_restores_it()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync(nodes: 3);
        await volume.UntilProtectedAsync();
        await Guest.WriteAsync(volume.GuestUri(), 0x71);
        (string first, string second) = (volume.Record.Primary, volume.Record.Secondary);
        Divergence.Cause(volume[first].DiskPath(VolumeFixture.Uid));
        (await RequestAsync(volume, "mine")).DifferentBytes.Bytes.ShouldBe(64 << 10);

        volume.Excluded.Add(second);
        await volume.UntilAsync(r => r.Status.Phase == VolumePhase.Protected && IsGone(r, second), "the secondary has moved");
        await volume[first].KillAsync();
        await volume.UntilAsync(r => r.Status is { Term: > 1, Endpoint.Uri: not null }, "the third copy serves");

        // The copy on the node of the NBD client would stay for this time.
        FailoverSpec failover = volume.Volume.Spec.Failover with { ReplaceAfter = Duration.FromSeconds(0) };
        volume.Volume = volume.Volume with { Spec = volume.Volume.Spec with { Replicas = 1, Failover = failover } };
        VolumeOutcome alone = await volume.UntilAsync(
            r => r is { Plan.State: VolumeState.SingleCopy, Status.CurrentSecondary: "" }, "it is the only one");
        Differed(alone).ShouldNotBeNull().Message.ShouldContain("4.0 KiB of the disk (offset+length: 0+4096)");

        (await RequestAsync(volume, VerifyId.New(BlockChoice.Other))).Message.ShouldBe("kept the other version of 4.0 KiB");

        await Guest.ExpectAsync(volume.GuestUri(), 0x71);
        await volume.UntilAsync(r => Differed(r) is null, "the condition ends");

        static bool IsGone(VolumeOutcome outcome, string node) =>
            outcome.Status.CurrentSecondary != node && outcome.Status.NextSecondary is null;
    }

    [Fact]
    public async Task The_verify_of_an_only_copy_names_the_blocks_that_it_cannot_read()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        volume.Volume = volume.Volume with { Spec = new() { Size = volume.Volume.Spec.Size, Replicas = 1 } };
        await volume.UntilAsync(r => r.Plan is { State: VolumeState.SingleCopy }, "the copy serves");
        await Guest.WriteAsync(volume.GuestUri(), 0x71);
        FlipAt(volume, volume.Record.Primary, 8192);

        VerifyStatus failed = await RequestAsync(volume, "damaged");

        failed.State.ShouldBe(VerifyState.Failed);
        failed.Message.ShouldContain("(offset+length: 8192+4096)");
        await Guest.WriteAsync(volume.GuestUri(), 0x72);
        (await RequestAsync(volume, "healed")).State.ShouldBe(VerifyState.Completed);
    }

    [Fact, Trait("Run", "rare")]
    public async Task Damage_that_the_secondary_reports_is_repaired_without_a_request_before_the_rest_is_compared()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        volume.Volume = volume.Volume with { Spec = volume.Volume.Spec with { Verify = new VerifySpec { MaxBytesPerSecond = 1 } } };
        await volume.UntilProtectedAsync();
        await Guest.WriteAsync(volume.GuestUri(), 0x71, lengthMebibytes: 12);
        string secondary = volume.Record.Secondary;
        FlipAt(volume, secondary, 11 << 20);
        string export = $"nbd://{volume[secondary].ReplicationAddress}/{VolumeFixture.Uid}@1/repairs";
        (await Tool.RunAsync("qemu-io", "-r", "-f", "raw", "-c", "read 11M 4k", export)).Output.ShouldContain("read failed");

        VolumeOutcome repaired = await volume.UntilAsync(r => r.Status.Verify?.RepairedBytes is not null, "the block is repaired");

        repaired.Status.Verify!.Percent.ShouldBeLessThan(50);
        (await volume[secondary].StatusAsync(VolumeFixture.Uid)).Checksums.DamagedBytes.ShouldBe(0);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_verify_whose_agent_died_is_interrupted()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        await volume.UntilProtectedAsync();
        await Guest.WriteAsync(volume.GuestUri(), 0x73, lengthMebibytes: 12);
        volume.Volume = volume.Volume with { Spec = volume.Volume.Spec with { Verify = new VerifySpec { MaxBytesPerSecond = 1 } } };
        volume.Intent = VolumeIntent.None with { Verify = "slow" };
        await volume.UntilAsync(r => r.Status.Verify is { Id: "slow", State: VerifyState.Running }, "a slow verify runs");

        // Another request is refused while it runs.
        volume.Intent = VolumeIntent.None with { Verify = "other" };
        await volume.UntilAsync(_ => volume.Settled.Any(s => s is { Verb: RequestVerb.Verify, Done: false }), "refused");
        volume.Settled.Last(s => s.Verb == RequestVerb.Verify).Message.ShouldContain("another verify has been running since");

        await volume[volume.Record.Primary].KillAsync();
        VolumeOutcome after = await volume.UntilAsync(
            r => r.Status.Verify is { Id: "slow", State: VerifyState.Interrupted }, "interrupted");
        after.Status.Verify!.LastCompleted.ShouldBeNull();
    }

    [Fact, Trait("Run", "rare")]
    public async Task The_limit_of_a_verify_that_runs_follows_the_spec()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        await volume.UntilProtectedAsync();
        await Guest.WriteAsync(volume.GuestUri(), 0x74, lengthMebibytes: 12);
        volume.Volume = volume.Volume with { Spec = volume.Volume.Spec with { Verify = new VerifySpec { MaxBytesPerSecond = 1 } } };
        volume.Intent = VolumeIntent.None with { Verify = "slow" };
        await volume.UntilAsync(r => r.Status.Verify is { Id: "slow", State: VerifyState.Running, Percent: > 0 }, "a slow verify runs");

        volume.Volume = volume.Volume with { Spec = volume.Volume.Spec with { Verify = new VerifySpec { MaxBytesPerSecond = 0 } } };
        VolumeOutcome done = await volume.UntilAsync(
            r => r.Status.Verify is { Id: "slow", State: VerifyState.Completed }, "it is fast now");
        done.Status.Verify!.DifferentBytes.Bytes.ShouldBe(0);
    }

    private static VolumeCondition? Differed(VolumeOutcome outcome) =>
        outcome.Status.Conditions.SingleOrDefault(c => c.Type == ConditionType.CopiesDiffered);

    private static async Task<VerifyStatus> RequestAsync(VolumeFixture volume, string id)
    {
        volume.Intent = VolumeIntent.None with { Verify = id };
        return (await volume.UntilAsync(r => r.Status.Verify is { State: not VerifyState.Running } ended && ended.Id == id, "it has ended"))
            .Status.Verify!;
    }

    private static void FlipAt(VolumeFixture volume, string node, long offsetBytes)
    {
        using FileStream disk = new(volume[node].DiskPath(VolumeFixture.Uid), FileMode.Open, FileAccess.Write, FileShare.ReadWrite);
        disk.Position = offsetBytes;
        disk.WriteByte(0x70);
    }
}
