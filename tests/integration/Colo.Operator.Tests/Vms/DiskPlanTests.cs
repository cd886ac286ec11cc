using Colo.Contracts;
using Colo.Operator.Vms.Disks;

namespace Colo.Operator.Tests.Vms;

public sealed class DiskPlanTests
{
    [Fact]
    public void A_volume_that_is_restored_from_a_backup_does_not_get_the_first_image_of_its_disk()
    {
        VmDiskSpec disk = new() { Name = "root", Size = new(1 << 20), Source = new() { Url = "https://images.example/first" } };
        Dictionary<string, string> used = new(StringComparer.Ordinal) { [VmVolumes.UsedPrefix + "root"] = "erp-root" };
        ProtectedVirtualMachine vm = new()
        {
            Metadata = new() { Name = "erp", Annotations = used },
            Spec = new() { Memory = new(1 << 30), Disks = [disk] },
        };
        ReplicatedVolume saved = vm.NewVolumeFor(disk)!;
        ReplicatedVolume restored = saved with { Spec = saved.Spec with { Source = new() { Url = "https://images.example/backup" } } };

        DiskPlan.Of(vm, disk, restored).Update.ShouldBeNull();
    }

    [Theory]
    [InlineData(2, 3, 3)]
    [InlineData(3, 2, 2)]
    [InlineData(3, null, 3)]
    public void A_volume_gets_the_replicas_of_its_disk_and_the_firmware_follows(int before, int? wanted, int expected)
    {
        VmDiskSpec disk = new() { Name = "root", Size = new(1 << 20), Replicas = before };
        ProtectedVirtualMachine vm =
            new() { Metadata = new() { Name = "erp" }, Spec = new() { Memory = new(1 << 30), Tpm = true, Disks = [disk] } };
        VmDiskSpec firmware = vm.Spec.AllDisks.Single(vm.Spec.IsFirmwareDisk);
        (ReplicatedVolume root, ReplicatedVolume variables) = (vm.NewVolumeFor(disk)!, vm.NewVolumeFor(firmware)!);
        (root.Spec.Replicas, variables.Spec.Replicas).ShouldBe((before, before));

        root = root with { Spec = DiskPlan.Of(vm, disk with { Replicas = wanted }, root).Update ?? root.Spec };

        root.Spec.Replicas.ShouldBe(expected);
        (DiskPlan.Of(vm, firmware, variables, root).Update ?? variables.Spec).Replicas.ShouldBe(expected);
    }

    [Fact]
    public void A_volume_gets_and_loses_the_limits_of_its_disk()
    {
        VmDiskSpec disk = new() { Name = "root", Size = new(1 << 20), Limits = new() { OperationsPerSecond = 100 } };
        ProtectedVirtualMachine vm = new() { Metadata = new() { Name = "erp" }, Spec = new() { Memory = new(1 << 30), Disks = [disk] } };
        ReplicatedVolume volume = vm.NewVolumeFor(disk)!;

        volume.Spec.Limits.ShouldBe(disk.Limits);
        DiskPlan.Of(vm, disk, volume).Update.ShouldBeNull();
        DiskPlan.Of(vm, disk with { Limits = null }, volume).Update.ShouldNotBeNull().Limits.ShouldBeNull();
    }
}
