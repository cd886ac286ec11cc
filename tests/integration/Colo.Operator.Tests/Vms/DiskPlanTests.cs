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
}
