using Colo.Contracts;
using Colo.VmKeeper;

namespace Colo.Vm.Tests;

public sealed class KeeperPolicyTests
{
    private const long Secondary = 7;

    [Theory]
    [InlineData(VmState.Copying), InlineData(VmState.Protected), InlineData(VmState.Isolated)]
    public void A_primary_leaves_the_lockstep_only_if_the_record_has_dropped_its_secondary(VmState state)
    {
        KeeperState primary = new() { State = state, SecondaryToken = Secondary };

        KeeperPolicy.Next(primary, VmGoal.Unspecified, 0).ShouldNotBe(KeeperStep.EndProtection);
        KeeperPolicy.Next(primary, VmGoal.Protect, Secondary).ShouldNotBe(KeeperStep.EndProtection);
        KeeperPolicy.Next(primary, VmGoal.Protect, Secondary + 1).ShouldBe(KeeperStep.EndProtection);
        KeeperPolicy.Next(primary, VmGoal.Run, 0).ShouldBe(KeeperStep.EndProtection);
    }

    [Theory]
    [InlineData(VmState.Following), InlineData(VmState.Isolated)]
    public void A_secondary_takes_over_only_if_the_record_names_it_as_primary(VmState state)
    {
        KeeperState secondary = new() { State = state, IsSecondary = true };

        KeeperPolicy.Next(secondary, VmGoal.Unspecified, 0).ShouldNotBe(KeeperStep.TakeOver);
        KeeperPolicy.Next(secondary, VmGoal.Follow, 0).ShouldNotBe(KeeperStep.TakeOver);
        KeeperPolicy.Next(secondary, VmGoal.Run, 0).ShouldBe(KeeperStep.TakeOver);
    }

    [Theory]
    [InlineData(VmState.Starting), InlineData(VmState.Listening)]
    public void A_secondary_without_the_memory_never_runs_alone(VmState state) =>
        KeeperPolicy.Next(new() { State = state, IsSecondary = true }, VmGoal.Run, 0).ShouldBe(KeeperStep.Abandon);

    [Fact]
    public void After_a_complete_copy_the_source_hands_over_without_an_order_and_despite_a_cancellation()
    {
        KeeperState source = new() { State = VmState.Migrated, SecondaryToken = Secondary }, target = source with { IsTarget = true };

        KeeperPolicy.Next(source with { State = VmState.Migrating }, VmGoal.Migrate, 0).ShouldBe(KeeperStep.EndMigration);
        KeeperPolicy.Next(source, VmGoal.Unspecified, 0).ShouldBe(KeeperStep.HandOver);
        KeeperPolicy.Next(source, VmGoal.Migrate, 0).ShouldBe(KeeperStep.HandOver);
        KeeperPolicy.Next(source, VmGoal.Run, 0).ShouldBe(KeeperStep.EndMigration);
        KeeperPolicy.Next(target, VmGoal.Unspecified, 0).ShouldBe(KeeperStep.AwaitHandOver);
        KeeperPolicy.Next(target, VmGoal.Receive, 0).ShouldBe(KeeperStep.AwaitHandOver);
        KeeperPolicy.Next(target, VmGoal.Run, 0).ShouldBe(KeeperStep.ResumeOnTarget);
        KeeperPolicy.Next(target with { State = VmState.Listening }, VmGoal.Run, 0).ShouldBe(KeeperStep.ReceiveMemory);
        KeeperPolicy.Next(target with { State = VmState.Starting }, VmGoal.Run, 0).ShouldBe(KeeperStep.Abandon);
    }

    [Fact]
    public void A_restarted_keeper_completes_a_separation_without_an_order()
    {
        KeeperState separating = new() { State = VmState.Separating };

        KeeperPolicy.Next(separating, VmGoal.Unspecified, 0).ShouldBe(KeeperStep.EndProtection);
        KeeperPolicy.Next(separating with { IsSecondary = true }, VmGoal.Unspecified, 0).ShouldBe(KeeperStep.TakeOver);
    }

    [Fact]
    public void A_primary_does_not_begin_again_with_a_secondary_that_it_has_left() =>
        KeeperPolicy.Next(new() { State = VmState.Running, SecondaryToken = Secondary }, VmGoal.Protect, Secondary)
            .ShouldBe(KeeperStep.Supervise);

    [Theory]
    [InlineData(VmState.Failed), InlineData(VmState.PoweredOff)]
    public void An_instance_that_has_ended_never_runs_again(VmState state) =>
        Enum.GetValues<VmGoal>().ShouldAllBe(goal => KeeperPolicy.Next(new() { State = state }, goal, Secondary) == KeeperStep.Wait);
}
