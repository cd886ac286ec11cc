using Colo.Cli.Manifests;
using Colo.Contracts;
using Colo.Testing;

namespace Colo.Cli.Tests.Imports;

/// <summary>What `vm import` reads from its files, and what it rejects before it creates anything.</summary>
public sealed class ImportInputTests
{
    private const string Mapped = "--network=VM Network=br0";
    private const string Key = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIGmUbZ1iSRo8kVUyiVyDmsCuJ2KZ9kk2B0sBSJbAc7Xq me@home";
    private const string Flat = "qemu-img create -qf vmdk -o subformat=monolithicFlat d.vmdk 1M";

    [Theory]
    [InlineData("vm.ova", "")]
    [InlineData("vm.ovf", "")]
    [InlineData("vm.ovf", "rm vm.mf; sed -i 's/UTF-8/UTF-16/' vm.ovf; iconv -t UTF-16 vm.ovf -o x; mv x vm.ovf")]
    [InlineData("vm.ovf", "rm vm.mf; sed -i 's|byte \\* 2^20|MegaBytes|' vm.ovf")]
    [InlineData("vm.ovf", "rm vm.mf; sed -i 's|\"boot.vmdk\"|\"boot.vmdk.gz\" ovf:compression=\"gzip\"|' vm.ovf")]
    [InlineData("vm.vmx", "")]
    [InlineData("vm.vmx", "sed -i '1s/^/\\xef\\xbb\\xbf/; s/$/\\r/; s/numvcpus = \"2\"/NumVCPUs=2 # two/' vm.vmx")]
    public async Task Each_kind_of_descriptor_gives_the_same_manifest(string file, string change)
    {
        using Appliance files = await Appliance.CreateAsync();
        await files.RunAsync(change);

        (ProtectedVirtualMachine vm, string notes) = await ReadAsync(files.File(file), Mapped);

        (vm.Metadata.Name, vm.Spec.Cpu.Cores, $"{vm.Spec.Memory}", vm.Spec.Running).ShouldBe(("shop-erp", 2, "32Mi", false));
        vm.Spec.Disks.Select(disk => $"{disk.Size} {disk.Device} {disk.Source?.Upload}").ShouldBe(["1Mi Sata True", "8Mi Sata True"]);
        vm.Spec.Networks.Select(card => $"{card.Bridge} {card.Model} {card.Mac}").ShouldBe(["br0 E1000 00:50:56:ab:cd:01"]);
        notes.Split("Not taken over:")[1].ShouldContain("floppy");
    }

    [Theory]
    [InlineData("scsi", "pvscsi", "bios", "3 Windows: Pvscsi Pvscsi Vmxnet3")]
    [InlineData("scsi", "lsisas1068", "efi", "3 Windows: Sata LsiSas Vmxnet3")]
    [InlineData("scsi", "lsilogic", "bios", "3 Windows: Sata Sata Vmxnet3")]
    [InlineData("ide", "", "bios", "2 Other: Ide Ide Vmxnet3")]
    public async Task A_guest_keeps_each_device_from_which_it_can_boot(string bus, string controller, string firmware, string expected)
    {
        using Appliance files = await Appliance.CreateAsync();
        await File.WriteAllTextAsync(
            files.File("vm.vmx"),
            $"""
            {Appliance.Vmx.Replace("sata", bus, StringComparison.Ordinal)}
            {bus}0.virtualDev = "{controller}"
            ethernet0.virtualDev = "vmxnet3"
            firmware = "{firmware}"
            guestOS = "windows2019srv-64"
            memSize = "4096"
            """);

        VmSpec spec = (await ReadAsync(files.File("vm.vmx"), "--network=br0:20")).Vm.Spec;

        $"{spec.HardwareVersion} {spec.GuestOS}: {spec.Disks[0].Device} {spec.Disks[1].Device} {spec.Networks[0].Model}".ShouldBe(expected);
        spec.Networks[0].Vlan.ShouldBe(20);
    }

    [Fact]
    public async Task A_guest_of_VMware_finds_the_same_bytes_in_SMBIOS_and_keeps_Secure_Boot_and_a_TPM()
    {
        const string Bytes = "56 4d 01 02 03 04 05 06-07 08 09 0a 0b 0c 0d 0e";
        using Appliance files = await Appliance.CreateAsync();
        await File.AppendAllLinesAsync(
            files.File("vm.vmx"),
            ["", $"uuid.bios = \"{Bytes}\"", "firmware = efi", "uefi.secureBoot.enabled = TRUE", "vtpm.present = TRUE"]);

        (ProtectedVirtualMachine vm, string notes) = await ReadAsync(files.File("vm.vmx"), Mapped, "--memory=1Gi");

        (vm.Spec.Uuid, vm.Spec.Serial).ShouldBe(("02014d56-0403-0605-0708-090a0b0c0d0e", $"VMware-{Bytes}"));
        (vm.Spec.SecureBoot, vm.Spec.Tpm).ShouldBe((true, true));
        notes.ShouldContain("needs its recovery key");
    }

    [Fact]
    public async Task An_unknown_time_zone_is_rejected_before_the_upload()
    {
        using Appliance files = await Appliance.CreateAsync();

        await ShouldRejectAsync(
            "is no time zone", "vm", "import", files.File("vm.ova"), Mapped, "--os=windows", "--time-zone=Europe/Berlim");
    }

    [Fact]
    public async Task An_appliance_from_a_URL_is_read_like_a_local_one_and_again_when_it_has_changed()
    {
        using Appliance files = await Appliance.CreateAsync();
        await using ImageServer server = new();
        server.Add("vm.ova", await File.ReadAllBytesAsync(files.File("vm.ova")));

        (await ImportAsync()).EnsureSuccess().ShouldContain("disk2: 8Mi, Sata, the data.vmdk");

        await files.RunAsync($"sed -i 's/Shop ERP/Newer/' vm.ovf; {Appliance.Pack}");
        server.Add("vm.ova", await File.ReadAllBytesAsync(files.File("vm.ova")));
        (await ImportAsync()).EnsureSuccess().ShouldStartWith("newer:");

        Task<ToolResult> ImportAsync() => Tool.RunAsync(
            "env", $"XDG_CACHE_HOME={files.File("cache")}", Testing.Local.Built.Program("Colo.Cli", "coloctl"),
            "local", "vm", "import", server.UrlOf("vm.ova"), Mapped, "--dry-run");
    }

    [Theory]
    [InlineData("vm.ovf", "rm boot.vmdk", "needs the file 'boot.vmdk', which is missing")]
    [InlineData("vm.ova", "truncate -s 200K vm.ova", "is truncated")]
    [InlineData("vm.vmx", "truncate -s 200K boot.vmdk", "boot.vmdk cannot be read. It may be truncated")]
    [InlineData("vm.ovf", "qemu-img create -qf vmdk boot.vmdk 1M", "boot.vmdk does not match its checksum")]
    [InlineData("vm.ova", "sed -i 's/Shop/Shoe/' vm.ova", "vm.ovf does not match its checksum")]
    [InlineData("vm.ovf", "sed -i 's|\"boot.vmdk|\"../boot.vmdk|' vm.ovf", "outside its folder")]
    [InlineData("vm.ovf", "sed -i 's|\"boot.vmdk|\"..%2Fboot.vmdk|' vm.ovf", "outside its folder")]
    [InlineData("vm.ovf", "ln -sf boot.img boot.vmdk", "is a symbolic link")]
    [InlineData("vm.ovf", "cp boot.img wallet; sed -i 's|\"boot.vmdk|\"wallet|' vm.ovf", "'wallet', which is no disk")]
    [InlineData("vm.ovf", "sed -i '1a <!DOCTYPE x [<!ENTITY e SYSTEM \"boot.img\">]>' vm.ovf", "has a DOCTYPE")]
    [InlineData("vm.ovf", "truncate -s 5M vm.ovf", "at most 4Mi")]
    [InlineData("vm.ovf", "sed -i 's/VM Network/DMZ/' vm.ovf", "has no network 'VM Network'. It has: 'DMZ'")]
    [InlineData("vm.vmx", "printf '\\nethernet1.present = \"TRUE\"' >>vm.vmx", "the network 'bridged' is not mapped")]
    [InlineData("vm.vmx", "mkdir vm.vmx.lck", "is in use")]
    [InlineData("vm.vmx", "qemu-img create -qf vmdk -o subformat=monolithicFlat boot.vmdk 1M; truncate -s 4K boot-flat.vmdk", "truncated")]
    [InlineData("vm.vmx", "qemu-img create -qf vmdk -o subformat=twoGbMaxExtentSparse boot.vmdk 3G; rm boot-s002.vmdk", "s002.vmdk'")]
    [InlineData("vm.vmx", "mkdir s; cp boot.img s; qemu-img create -qf qcow2 -F raw -b s/boot.img boot.vmdk", "outside its folder")]
    [InlineData(
        "vm.vmx",
        "qemu-img create -qf vmdk a.vmdk 1M; qemu-img create -qf vmdk -F vmdk -b a.vmdk boot.vmdk; qemu-io -c 'write 0 1k' a.vmdk",
        "is a snapshot of a.vmdk, which has changed since")]
    public async Task Bad_files_are_rejected_with_their_cause_and_create_nothing(string file, string change, string cause)
    {
        using Appliance files = await Appliance.CreateAsync();
        await files.RunAsync(change);

        await ShouldRejectAsync(cause, "vm", "import", files.File(file), Mapped);
    }

    [Theory]
    [InlineData("gzip -c data.img >d", "is compressed with gzip")]
    [InlineData("cp vm.ova d", "is an archive")]
    [InlineData("echo '<html>Not found</html>' >d", "has the format HTML")]
    [InlineData("touch d", "is empty")]
    [InlineData("qemu-img convert -O qcow2 data.img d; truncate -s -200K d", "truncated")]
    [InlineData("qemu-img convert -O vdi data.img d; truncate -s -200K d", "is truncated")]
    [InlineData("qemu-img convert -O vpc data.img d; truncate -s -200K d", "is truncated")]
    [InlineData("qemu-img convert -O vpc data.img d; printf '\\4' | dd of=d bs=1 seek=63 conv=notrunc", "since a checkpoint")]
    [InlineData("qemu-img create -qf qcow2 -o data_file=other.raw d 1M", "keeps its data in another file")]
    [InlineData("qemu-img convert -O qcow2 boot.img d; truncate -s -32K d", "truncated")]
    [InlineData("qemu-img convert -O vmdk boot.img d; truncate -s -32K d", "truncated")]
    [InlineData("cp boot.vmdk d; truncate -s -32K d", "truncated")]
    [InlineData(
        "qemu-img convert -O vmdk -o subformat=twoGbMaxExtentSparse boot.img d.vmdk; truncate -s -32K d-s001.vmdk", "truncated", "d.vmdk")]
    [InlineData($"{Flat}; sed -i '/^RW/a RW 2048 ZERO' d.vmdk", "would skip", "d.vmdk")]
    [InlineData($"{Flat}; sed -i '/^RW/s/ 0$/ 8/' d.vmdk", "truncated", "d.vmdk")]
    [InlineData("qemu-img create -qf vmdk -F vmdk -b boot.vmdk boot-000001.vmdk", "its snapshot boot-000001.vmdk", "boot.vmdk")]
    [InlineData("qemu-img create -qf vhdx d.vhdx 8M; touch d_6A3F.AVHDX", "Delete the checkpoints", "d.vhdx")]
    [InlineData("mkdir boot.vmdk.lck", "is in use", "boot.vmdk")]
    [InlineData($"{Flat}; mkdir d.vmdk.lck", "is in use", "d-flat.vmdk")]
    [InlineData("mkdir Snapshots; touch 'Snapshots/{6a3f}.vmdk'", "the folder Snapshots", "boot.vmdk")]
    [InlineData("seq 99999 > t; qemu-img convert -c -O qcow2 t d; truncate -s -600 d", "is truncated")]
    [InlineData("qemu-img create -qf qcow2 d 1G; qemu-io -c 'write 0 64k' -c 'write 1000M 1M' d; truncate -s 392K d", "is truncated")]
    public async Task A_file_that_is_no_whole_disk_is_not_uploaded(string write, string cause, string name = "d")
    {
        using Appliance files = await Appliance.CreateAsync();
        await files.RunAsync(write);

        await ShouldRejectAsync(cause, "upload", files.File(name), "disk");
    }

    [Theory]
    [InlineData("")]
    [InlineData($"printf '\\xef\\xbb\\xbf# mine\\r\\n{Key}\\r\\n\\r\\n' >key.pub")]
    [InlineData($"echo '{Key}' | iconv -t UTF-16 >key.pub")]
    public async Task A_cloud_image_gets_a_key_and_a_larger_disk(string write)
    {
        using Appliance files = await Appliance.CreateAsync();
        await files.RunAsync(write);
        string key = write.Length == 0 ? Key : files.File("key.pub");

        VmSpec spec = (await ReadAsync(files.File("boot.img"), "--size=1Gi", "--ssh-key", key)).Vm.Spec;

        spec.CloudInit!.SshKeys.ShouldBe([Key]);
        $"{spec.Disks[0].Size}".ShouldBe("1Gi");
    }

    [Theory]
    [InlineData("--size=1Mi", "data.img needs at least 8Mi")]
    [InlineData("--ssh-key=ssh-ed25519 cut", "neither a public key")]
    [InlineData("--ssh-key=-----BEGIN OPENSSH PRIVATE KEY-----", "contains a private key")]
    [InlineData("--ssh-key=/dev/null", "the file has no key")]
    [InlineData("--ssh-key=/dev/zero", "the file is larger than")]
    public async Task A_wrong_key_or_size_is_rejected(string option, string cause)
    {
        using Appliance files = await Appliance.CreateAsync();

        await ShouldRejectAsync(cause, "vm", "import", files.File("data.img"), option);
    }

    private static async Task<(ProtectedVirtualMachine Vm, string Notes)> ReadAsync(params string[] arguments)
    {
        await using LocalInstallation local = new();
        ToolResult result = await local.LocalAsync("vm", ["import", .. arguments, "--dry-run", "-o", "yaml"]);
        Directory.Exists(local.State).ShouldBeFalse();
        return (VolumeManifest.Parse(result.EnsureSuccess()).Vms.Single(), result.Error);
    }

    private static async Task ShouldRejectAsync(string cause, params string[] arguments)
    {
        using TempDirectory state = new();
        ToolResult result = await InProcess.RunAsync(
            Testing.Local.Built.Program("Colo.Cli", "coloctl"), ColoctlCommand.RunAsync, ["local", .. arguments, "--dir", state.File("s")]);
        result.Error.ShouldContain(cause);
        result.ExitCode.ShouldBe(ExitCode.Usage);
        Directory.Exists(state.File("s")).ShouldBeFalse();
    }
}
