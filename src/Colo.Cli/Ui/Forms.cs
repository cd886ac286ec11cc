using Colo.Contracts;

namespace Colo.Cli.Ui;

/// <summary>The actions that need input. Each creates something under a new name, or makes a change that keeps all data.</summary>
/// <param name="complete">Makes the arguments of a command from its words and the object's namespace.</param>
internal sealed class Forms(bool isLocal, Func<string[], string, string[]> complete)
{
    private static readonly FieldView Name = new("NAME", "Name"), NewName = new("NEW-NAME", "New name");
    private static readonly FieldView Target = new("TARGET", "Backup target, such as offsite");
    private static readonly FieldView Network = new("NETWORK", "Network: pod, none, BRIDGE or BRIDGE:VLAN", "pod");

    private static readonly FieldView[] Machine = [new("SIZE", "Size of the disk", "32Gi"), new("MEMORY", "Memory", "2Gi"), Network];

    private static readonly FieldView[] Folder =
        [new("FOLDER", "Folder with the backups"), new("PASSWORD-FILE", "File with their password")];

    public ActionView[] ToCreate(string space) =>
    [
        Form(
            "Install from an ISO", space, "vm create NAME --iso=FILE --size=SIZE --memory=MEMORY --network=NETWORK",
            [Name, new(FieldView.File, "ISO image"), .. Machine]),
        Form(
            "Start a cloud image", space,
            "vm import FILE --name=NAME --ssh-key=KEY --size=SIZE --memory=MEMORY --network=NETWORK --devices=virtio --start",
            [Name, new(FieldView.File, "Cloud image"), new("KEY", "Your public SSH key"), .. Machine]),
        Form(
            "Import a VM", space, "vm import FILE --name=NAME --network=NETWORK",
            [Name, new(FieldView.File, "OVA, or the image of its disk"), Network]),
        Form("Upload a CD", space, "upload FILE NAME --read-only", [Name, new(FieldView.File, "ISO image")]),
    ];

    public ActionView[] OfVolume(string name, string space) =>
    [
        Form("Grow", space, $"grow {name} --size=SIZE", [new("SIZE", "New size, such as 40Gi")]),
        isLocal
            ? Form("Back up", space, $"backup create {name} --to=FOLDER --password-file=PASSWORD-FILE", Folder)
            : Form("Back up", space, $"snapshot create {name} --backup-target=TARGET", [Target]),
        isLocal
            ? Form("Restore", space, $"backup restore {name} NEW-NAME --from=FOLDER --password-file=PASSWORD-FILE", [NewName, .. Folder])
            : Form("Restore", space, "snapshot restore SNAPSHOT NEW-NAME", [new("SNAPSHOT", "Snapshot or backup"), NewName]),
    ];

    public IEnumerable<ActionView> OfVm(ProtectedVirtualMachine vm)
    {
        (string name, string space) = (vm.Metadata.Name, vm.Metadata.Namespace);
        yield return isLocal
            ? Form("Back up", space, $"backup create --vm={name} --to=FOLDER --password-file=PASSWORD-FILE", Folder)
            : Form("Back up", space, $"vm snapshot {name} --backup-target=TARGET", [Target]);
        yield return isLocal
            ? Form("Restore", space, $"vm clone {name} NEW-NAME --from=FOLDER --password-file=PASSWORD-FILE", [NewName, .. Folder])
            : Form("Restore", space, $"vm clone {name} NEW-NAME --target=TARGET", [NewName, Target]);
        foreach (VmDiskSpec drive in vm.Spec.Disks.Where(disk => disk.Device == DiskDevice.Cdrom))
        {
            yield return Form(
                $"Insert a CD into {drive.Name}", space, $"vm insert {name} --drive={drive.Name} --volume=VOLUME",
                [new("VOLUME", "Volume with the ISO image", vm.VolumeNameOf(drive))]);
            yield return Form($"Eject the CD from {drive.Name}", space, $"vm eject {name} --drive={drive.Name}", []) with
            {
                Obstacle = drive.Ejected == true ? "the drive is empty" : null,
            };
        }
    }

    /// <param name="words">The names of objects and drives have no spaces.</param>
    private ActionView Form(string label, string space, string words, FieldView[] fields) =>
        new(label, complete(words.Split(' '), space)) { Fields = fields };
}
