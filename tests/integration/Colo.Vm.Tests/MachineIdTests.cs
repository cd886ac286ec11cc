using Colo.Control;
using Colo.Testing;

namespace Colo.Vm.Tests;

/// <summary>Runs the guest's scripts in a directory that has the files of cloud-init.</summary>
public sealed class MachineIdTests : IDisposable
{
    private const string Original = "0123456789abcdef0123456789abcdef\n";
    private const string Hook = "sh hook";
    private const string Unit = "sh var/lib/colo/machine-id.sh";

    private readonly TempDirectory root = new();

    [Theory]
    [InlineData(Hook, Unit)]
    [InlineData("true", Hook)]
    public async Task A_clone_gets_a_new_ID_once_even_if_its_original_never_had_the_unit(string ofOriginal, string ofClone)
    {
        await BootAsync("colo-erp", ofOriginal);

        string id = await BootAsync("colo-copy", ofClone);

        id.ShouldMatch("^[0-9a-f]{32}\n$");
        id.ShouldNotBe(Original);
        (await BootAsync("colo-copy", $"{Unit} && {Hook}")).ShouldBe(id);
        File.Exists(root.File("etc/systemd/system/cloud-init.target.wants/colo-machine-id.service")).ShouldBeTrue();
    }

    [Fact]
    public async Task A_VM_that_was_cloned_before_the_upgrade_keeps_its_ID()
    {
        await BootAsync("colo-erp", "true");
        await BootAsync("colo-copy", "true");

        (await BootAsync("colo-copy", Hook)).ShouldBe(Original);
        (await BootAsync("colo-copy", Unit)).ShouldBe(Original);
    }

    [Fact]
    public async Task A_VM_that_is_restored_under_another_name_keeps_its_ID()
    {
        await BootAsync("colo-erp", Hook);
        await File.WriteAllBytesAsync(root.File("seed.gz"), SeedImage.Build("former", new([], "", []), isRestored: true));

        (await BootAsync("colo-former", $"zcat seed.gz >run/cloud-init/instance-data.json && {Unit} && {Hook}")).ShouldBe(Original);
    }

    public void Dispose() => root.Dispose();

    /// <returns>The machine ID after the boot.</returns>
    private async Task<string> BootAsync(string instance, string command)
    {
        await File.WriteAllTextAsync(root.File("hook"), MachineIdHook.Script);
        return (await Tool.BashAsync(
            $"""
            set -e
            cd '{root.Path}'
            mkdir -p bin etc/systemd/system run/cloud-init var/lib/cloud/data var/lib/cloud/instances/{instance}/sem
            ln -sf /bin/false bin/systemctl
            ln -sf /bin/true bin/sync
            export COLO_ROOT=$PWD PATH=$PWD/bin:$PATH
            [ -e etc/machine-id ] || echo {Original.Trim()} >etc/machine-id
            echo {instance} >var/lib/cloud/data/instance-id
            {command} || exit 1
            touch var/lib/cloud/instances/{instance}/sem/config_ssh
            cat etc/machine-id
            """)).EnsureSuccess();
    }
}
