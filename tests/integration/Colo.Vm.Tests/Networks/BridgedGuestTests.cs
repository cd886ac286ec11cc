using Colo.Contracts;
using Colo.Testing;

namespace Colo.Vm.Tests.Networks;

public sealed class BridgedGuestTests
{
    private const string Guest = "10.244.0.10";

    [Fact, Trait("Run", "rare")]
    public async Task Behind_the_firewall_of_the_manual_a_guest_keeps_its_connection_and_jumbo_frames_through_migrations_and_takeovers()
    {
        await using NetworkedVm vm = new(inPods: true) { IsBridged = true };
        await vm.BootAsync("mode: Restart");
        await vm.InGuestAsync("ip link set eth0 mtu 9000");
        string boot = await vm.AskAsync($"{Guest}:7", "boot");
        await using RunningTool client = vm.StartIn(
            "hub", "bash", "-c", $"exec 3<>/dev/tcp/{Guest}/7; while echo boot >&3 && read -r id <&3; do echo $id; sleep 0.2; done");
        await RequireNetworkAsync();

        await MoveThereAndBackAsync("migrate");
        await vm.ApplyAsync("mode: Lockstep");
        await UntilInLockstepAsync();
        await RequireNetworkAsync();
        await MoveThereAndBackAsync("failover", UntilInLockstepAsync);

        Task UntilInLockstepAsync() => vm.UntilAsync(
            status => status is { Phase: VmPhase.Protected, Record.Secondary.Stage: InstanceStage.InSync }, "the VM is in lockstep");

        async Task MoveThereAndBackAsync(string verb, Func<Task>? untilSettled = null)
        {
            for (int move = 0; move < 2; move++)
            {
                string from = vm.Record.Primary!.Node;
                await vm.RunAsync("vm", verb);
                await vm.UntilAsync(status => status.Record.Primary?.Node != from && status.Phase == VmPhase.Protected, "the VM has moved");
                await (untilSettled?.Invoke() ?? Task.CompletedTask);
                await RequireNetworkAsync();
            }
        }

        async Task RequireNetworkAsync()
        {
            client.ClearOutput();
            await Eventually.TrueAsync(() => client.Output.Split(boot).Length > 3, "the first connection continues");
            (await vm.BashAsync("hub", $"ping -c 1 -w 30 -M do -s 8972 {Guest}")).EnsureSuccess();
        }
    }
}
