using Colo.Contracts;
using Colo.Operator.Tests.Kit;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Operator.Tests.Snapshots;

/// <summary>The volumes v and w have ones in the group's snapshots of the same names, and twos now.</summary>
public sealed class GroupRevertTests(KubeApiServerFixture kube) : ClusterTest(kube)
{
    private static readonly string[] Volumes = ["v", "w"];

    protected override IReadOnlyList<string> Letters => [];

    private ClusterSnapshots User => new(Cluster);

    [Fact]
    public async Task One_request_reverts_all_volumes_or_none_and_another_undoes_it()
    {
        await HostNodesAsync("a", "b");
        await HostOperatorAsync();
        await OverwrittenGroupAsync();
        await User.PatchVolumeAsync("w", "{'spec': {'snapshots': {'maxCount': 1}}}");

        (await RevertGroupAsync("v")).Message.ShouldContain("spec.snapshots.maxCount");
        await Eventually.TrueAsync(async () => await User.NamesAsync() is [_, _], "the snapshots that were not taken are gone");
        await HoldAsync(2);

        await User.PatchVolumeAsync("w", "{'spec': {'snapshots': {'maxCount': 8}}}");
        (await RevertGroupAsync("v")).Message.ShouldContain("Their former content is in the group before-revert-");
        await Task.WhenAll(Volumes.Select(User.FilledAsync));
        await HoldAsync(1);

        (await RevertGroupAsync((await User.NamesAsync()).Except(Volumes, StringComparer.Ordinal).First())).Done.ShouldBeTrue();
        await Task.WhenAll(Volumes.Select(User.FilledAsync));
        await HoldAsync(2);
    }

    [Fact, Trait("Run", "rare")]
    public async Task No_volume_serves_if_the_operator_dies_between_two_records_and_its_successor_reverts_the_rest()
    {
        string request = await InterruptedRevertAsync();

        await HostOperatorAsync();

        (await User.AnswerAsync("v", request)).Done.ShouldBeTrue();
        await Task.WhenAll(Volumes.Select(User.FilledAsync));
        await HoldAsync(1);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_reverted_volume_returns_to_its_former_content_if_another_has_got_a_guest()
    {
        string request = await InterruptedRevertAsync();
        await using (RunningTool guest = RunningTool.Start("qemu-io", ["-f", "raw", (await Cluster.StatusAsync("w", "endpoint.uri"))!]))
        {
            await guest.Process.StandardInput.WriteLineAsync("read 0 512");
            await Eventually.TrueAsync(() => guest.Output.Contains("read 512/512", StringComparison.Ordinal), "the guest is connected");

            await HostOperatorAsync();

            (await User.AnswerAsync("v", request)).Message.ShouldBe("w: the volume is in use. Stop its pod, VM or guest first");
        }

        await User.FilledAsync("v");
        await HoldAsync(2);
        (await User.RevertAsync("v")).Done.ShouldBeTrue();
        await User.FilledAsync("v");
        await User.GuestAsync("v", "read -P 1 0 1M");
        await User.GuestAsync("w", "read -P 2 0 1M");
    }

    /// <summary>The operator dies after it has reverted v, and before it has marked w.</summary>
    private async Task<string> InterruptedRevertAsync()
    {
        await HostNodesAsync("a", "b");
        bool isRequested = false;
        await using MortalOperator first = await MortalOperator.StartAsync(
            Cluster, int.MaxValue, isStep: _ => false,
            hangs: request => Volatile.Read(ref isRequested) && request.Method != HttpMethod.Get
                && request.RequestUri!.AbsolutePath.EndsWith("/replicatedvolumes/w/status", StringComparison.Ordinal));
        await OverwrittenGroupAsync();
        Volatile.Write(ref isRequested, true);
        string request = await User.RequestRevertAsync("v", ofGroup: true);

        await User.VolumeSaysAsync("v", "The revert of its group has not begun on w");
        (await Cluster.StatusAsync("v", "recordFill.state")).ShouldBe("Copied");
        (await Cluster.ConditionAsync("v", "Ready")).ShouldBe("False");
        return request;
    }

    private async Task OverwrittenGroupAsync()
    {
        foreach (string volume in Volumes)
        {
            await Cluster.CreateVolumeAsync(volume);
            await Cluster.PhaseAsync(volume, "Protected");
            await User.GuestAsync(volume, "write -P 1 0 1M");
            await User.CreateAsync(volume, new() { Volume = volume, Group = "both", GroupSize = 2 });
        }

        await Task.WhenAll(Volumes.Select(User.ProtectedAsync));
        await Task.WhenAll(Volumes.Select(volume => User.GuestAsync(volume, "write -P 2 0 1M")));
    }

    private async Task<RevertStatus> RevertGroupAsync(string member) =>
        await User.AnswerAsync(member, await User.RequestRevertAsync(member, ofGroup: true));

    private Task HoldAsync(int pattern) => Task.WhenAll(Volumes.Select(volume => User.GuestAsync(volume, $"read -P {pattern} 0 1M")));
}
