using Colo.Contracts;
using Colo.Testing;
using Colo.Testing.Local;
using Colo.VmKeeper;

namespace Colo.Vm.Tests;

/// <summary>A script in front of QEMU stands in for KVM, so these tests give the same result on every machine.</summary>
public sealed class AcceleratorTests
{
    /// <summary>QEMU does not exit after this error.</summary>
    private const string InternalError = "echo 'KVM internal error. Suberror: 1' >&2; exec sleep infinity";

    [Theory]
    [InlineData("""exec "$qemu" -accel tcg "${@:3}" """, null)]
    [InlineData("""mkdir killed 2>/dev/null && kill -KILL $$; exec "$qemu" -accel tcg "${@:3}" """, null)]
    [InlineData("""exec "$qemu" -accel wrong "${@:3}" """, "qemu-system-x86_64: -accel wrong: invalid accelerator wrong")]
    [InlineData("echo 'qemu: warning: a feature is missing' >&2; echo 'failed to set MSR' >&2; exit 134", "failed to set MSR")]
    [InlineData("exit 0", "a test guest has ended with code 0")]
    [InlineData(InternalError, "KVM internal error. Suberror: 1")]
    public async Task The_probe_succeeds_only_if_its_guest_runs_to_the_end(string script, string? reason)
    {
        using TempDirectory directory = new();
        string program = $"#!/bin/bash\nqemu=$('{Built.Repository}/eng/qemu.sh')\n{script}\n";
        (await Testing.Tool.RunAsync("install", ["/dev/stdin", directory.File("qemu")], input: program)).EnsureSuccess();

        string? fault = await KvmProbe.FindFaultAsync(directory.File("qemu"), directory.Path, TestContext.Current.CancellationToken);

        fault.ShouldBe(reason);
        Directory.GetFiles(directory.Path).ShouldBe([directory.File("qemu")]);
    }

    [Fact, Trait("Run", "rare")]
    public async Task Auto_emulates_if_KVM_cannot_run_a_guest_and_the_status_says_why()
    {
        await using LocalVmUnderTest vm = await LocalVmUnderTest.StartAsync(
            "mode: Restart", $"[[ $2 != kvm ]] || {{ {InternalError}; }}", guest: new() { Accelerator = "auto" });

        await vm.UntilAsync(status => status.Phase == VmPhase.Protected, "the VM runs");

        vm.Status.Message.ShouldEndWith(
            $"is emulated, because KVM cannot run a guest on {vm.Primary.Node}: KVM internal error. Suberror: 1");
        await vm.UntilGuestCountsAsync(vm.Primary);
    }
}
