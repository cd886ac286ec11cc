using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Testing;
using Colo.Testing.Local;

namespace Colo.Vm.Tests;

/// <summary>`coloctl local vm snapshot`, `revert`, `clone` and `restore`, with real agents.</summary>
public sealed class LocalVmSnapshotTests
{
    [Fact, Trait("Run", "rare")]
    public async Task A_stopped_VM_is_reverted_cloned_and_restored_in_a_new_installation()
    {
        using TempDirectory files = new();
        (string first, string second, string password) = (files.File("a"), files.File("b"), $"--password-file={files.File("password")}");
        string store = Directory.CreateDirectory(files.File("backups")).FullName;
        await File.WriteAllTextAsync(files.File("password"), "correct horse");
        try
        {
            await ApplyAsync(first, "128Mi");
            string seed = (await VmAsync(first, "shop")).MacSeed;
            await GuestAsync(first, "shop", "write -P 1");
            (await LocalAsync(first, "vm", "snapshot", "--name=monday")).ShouldContain("The VM was stopped");
            await LocalAsync(first, "backup", "create", "--snapshot=monday", $"--to={store}", password);
            await GuestAsync(first, "shop", "write -P 2");
            await ApplyAsync(first, "256Mi");

            await LocalAsync(first, "vm", "revert", "monday");
            (await VmAsync(first, "shop")).Spec.Memory.Bytes.ShouldBe(128 << 20);
            await GuestAsync(first, "shop", "read -P 1");

            (await TryAsync(first, "vm", "restore", "monday")).Error.ShouldContain("a VM 'shop' exists already");
            await LocalAsync(first, "vm", "clone", "monday", "copy");
            (await TryAsync(first, "vm", "clone", "monday", "copy")).Error.ShouldContain("a VM 'copy' exists already");
            (await VmAsync(first, "copy")).MacSeed.ShouldNotBe(seed);
            await GuestAsync(first, "copy", "read -P 1");

            await LocalAsync(second, "vm", "restore", "shop", $"--from={store}", password);
            await ApplyAsync(second, "128Mi");
            (await VmAsync(second, "shop")).MacSeed.ShouldBe(seed);
            await GuestAsync(second, "shop", "read -P 1");
        }
        finally
        {
            await Task.WhenAll(TryAsync(first, "down", "--delete-data"), TryAsync(second, "down", "--delete-data"));
        }

        async Task ApplyAsync(string directory, string memory)
        {
            await File.WriteAllTextAsync(
                files.File("vm.yaml"),
                $$"""
                apiVersion: colo.dev/v1alpha1
                kind: ProtectedVirtualMachine
                metadata: {name: shop}
                spec: {running: false, memory: {{memory}}, disks: [{name: root, size: 8Mi}, {name: data, size: 16Mi}]}
                """);
            await LocalAsync(directory, "up", "-f", files.File("vm.yaml"));
        }
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_backup_with_the_option_vm_is_restored_as_a_VM_beside_a_volume_of_its_name()
    {
        const string Marker = "only-for-the-guest";
        using TempDirectory files = new();
        (string first, string second, string password) = (files.File("a"), files.File("b"), $"--password-file={files.File("password")}");
        string store = Directory.CreateDirectory(files.File("backups")).FullName;
        await File.WriteAllTextAsync(files.File("password"), "correct horse");
        await File.WriteAllTextAsync(
            files.File("vm.yaml"),
            $$"""
            apiVersion: colo.dev/v1alpha1
            kind: ProtectedVirtualMachine
            metadata: {name: shop}
            spec: {running: false, memory: 128Mi, cloudInit: {networkData: "# {{Marker}}"}, disks: [{name: root, size: 8Mi}]}
            """);
        try
        {
            await LocalAsync(first, "up", "-f", files.File("vm.yaml"));
            await LocalAsync(first, "backup", "create", "--vm=shop", $"--to={store}", password);
            Leaks.Contains(await LocalAsync(first, "snapshot", "list", "-o", "json"), Marker).ShouldBeFalse();
            (await TryAsync(first, "vm", "restore", "shop", $"--from={store}", password)).Error.ShouldContain("another --name");
            await LocalAsync(first, "vm", "restore", "shop", "--name=former", $"--from={store}", password);
            await LocalAsync(second, "backup", "restore", "shop-root", $"--from={store}", password);

            await LocalAsync(second, "vm", "restore", "shop", $"--from={store}", password);

            ProtectedVirtualMachine restored = await VmAsync(second, "shop");
            restored.VolumeNames().ShouldBe(["shop-root-2"]);
            restored.Spec.CloudInit!.NetworkData!.ShouldContain(Marker);
        }
        finally
        {
            await Task.WhenAll(TryAsync(first, "down"), TryAsync(second, "down"));
        }
    }

    [Fact]
    [Trait("Run", "rare")]
    public async Task A_running_guest_without_an_agent_gets_a_crash_consistent_snapshot_and_boots_after_its_revert()
    {
        await using LocalVmUnderTest vm = await LocalVmUnderTest.StartAsync("mode: Restart", guest: new() { Spec = "shutdownTimeout: 1s" });
        await vm.UntilProtectedAsync();
        long token = vm.Status.Record.Primary!.Token;

        (await vm.RunAsync("vm", "snapshot", "--name=monday")).ShouldContain("crash-consistent, because the guest was not frozen");

        // The timeout interrupts the revert after its first step.
        await Should.ThrowAsync<InvalidOperationException>(() => vm.RunAsync("vm", "revert", "monday", "--timeout=1ms"));
        await vm.UntilAsync(status => status.Phase == VmPhase.Stopped, "the VM has stopped");
        vm.Status.Conditions.ShouldContain(condition => condition.Type == ConditionType.Bootable && condition.Reason == "Reverting");
        await vm.RunAsync("vm", "revert", "monday");

        await vm.UntilAsync(status => status.Record.Primary?.Token > token, "the VM has booted again");
        await vm.UntilGuestCountsAsync(vm.Status.Record.Primary!);
    }

    private static Task<ToolResult> TryAsync(string directory, params string[] arguments) =>
        Tool.RunAsync(Built.Program("Colo.Cli", "coloctl"), ["local", .. arguments, "--dir", directory]);

    private static async Task<string> LocalAsync(string directory, params string[] arguments) =>
        (await TryAsync(directory, arguments)).EnsureSuccess();

    private static async Task<ProtectedVirtualMachine> VmAsync(string directory, string name) =>
        VolumeDocument.FromJson<ProtectedVirtualMachine>(await LocalAsync(directory, "vm", "status", name, "-o", "json"));

    private static async Task GuestAsync(string directory, string vm, string command)
    {
        foreach (string disk in (string[])["root", "data"])
        {
            JsonNode volume = JsonNode.Parse(await LocalAsync(directory, "status", $"{vm}-{disk}", "-o", "json"))!;
            (await Tool.RunAsync("qemu-io", "-f", "raw", "-c", $"{command} 0 1M", $"{volume["status"]!["endpoint"]!["uri"]}"))
                .EnsureSuccess().ShouldNotContain("failed");
        }
    }
}
