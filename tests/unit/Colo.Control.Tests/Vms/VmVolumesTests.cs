using Colo.Contracts;

namespace Colo.Control.Tests.Vms;

public sealed class VmVolumesTests
{
    [Fact]
    public void The_disks_of_a_VM_with_the_longest_name_get_valid_names_that_never_change() =>
        Vm(new('v', 63), Sized("root"), Sized("data")).VolumeNames()
            .ShouldBe([new string('v', 54) + "-83ca3794", new string('v', 54) + "-46dbecc2"]);

    [Fact]
    public void A_default_name_is_not_shared_with_another_VM_or_disk()
    {
        ReplicatedVolume volume = Vm("a-b").NewVolumeFor(Sized("c"))!;

        Vm("a-b").NameConflictOf(Sized("c"), volume).ShouldBeNull();
        Vm("a").NameConflictOf(Sized("b-c"), volume).ShouldNotBeNull();
        Vm("a").NameConflictOf(Sized("b-c") with { Volume = "a-b-c" }, volume).ShouldBeNull();
        Vm("a", Sized("b") with { Volume = "a-c" }).NameConflictOf(Sized("c"), existing: null).ShouldNotBeNull();
    }

    [Fact]
    public void Only_a_disk_that_just_names_its_volume_keeps_hardware_version_1()
    {
        Vm("a", new VmDiskSpec { Name = "root", Volume = "v" }).Spec.EffectiveHardwareVersion.ShouldBe(1);
        Vm("a", Sized("root") with { Volume = "v" }).Spec.EffectiveHardwareVersion.ShouldBe(2);
    }

    private static VmDiskSpec Sized(string name) => new() { Name = name, Size = ByteQuantity.FromGibibytes(1) };

    private static ProtectedVirtualMachine Vm(string name, params VmDiskSpec[] disks) =>
        new() { Metadata = new() { Name = name }, Spec = new() { Memory = ByteQuantity.FromGibibytes(1), Disks = disks } };
}
