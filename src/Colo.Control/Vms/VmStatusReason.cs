namespace Colo.Control;

/// <summary><c>make reference</c> copies the summaries into docs/reference/conditions.md.</summary>
public static class VmStatusReason
{
    /// <summary>The VM runs. Only the condition Ready has this reason.</summary>
    public const string Running = "Running";

    /// <summary>The VM continues, or boots again, on its other node if its node is lost.</summary>
    public const string Protected = "Protected";

    /// <summary>The primary VM is starting.</summary>
    public const string Starting = "Starting";

    /// <summary>The secondary VM is not in lockstep yet.</summary>
    public const string StartingSecondary = "StartingSecondary";

    /// <summary>The VM moves to its other node.</summary>
    public const string FailingOver = "FailingOver";

    /// <summary>The VM can migrate. Only the condition Migratable has this reason.</summary>
    public const string Migratable = "Migratable";

    /// <summary>The running guest moves to its other node.</summary>
    public const string Migrating = "Migrating";

    /// <summary>The VM shares no node with its anti-affinity group. Only the condition Apart has this reason.</summary>
    public const string Apart = "Apart";

    /// <summary>A VM of the anti-affinity group is moving, or choosing its node.</summary>
    public const string Parting = "Parting";

    /// <summary>No node without a VM of the anti-affinity group has a copy of the VM's disks.</summary>
    public const string NeedsFreeNode = "NeedsFreeNode";

    /// <summary>The VM cannot leave the node that it shares with its anti-affinity group now. The message says why.</summary>
    public const string CannotPart = "CannotPart";

    /// <summary>The VM cannot migrate, because it is stopped, starts, shuts down or fails over.</summary>
    public const string NotRunning = "NotRunning";

    /// <summary>The VM cannot migrate, because its CPU model is <c>host</c> or <c>max</c>.</summary>
    public const string ProcessorOfNode = "ProcessorOfNode";

    /// <summary>The VM cannot migrate until its keeper is upgraded. That happens once the VM is Protected, or at its next boot.</summary>
    public const string KeeperOutdated = "KeeperOutdated";

    /// <summary>The guest is shutting down.</summary>
    public const string ShuttingDown = "ShuttingDown";

    /// <summary>The VM is stopped.</summary>
    public const string Stopped = "Stopped";

    /// <summary>The guest has powered off. <c>kubectl colo vm start</c> boots it.</summary>
    public const string PoweredOff = "PoweredOff";

    /// <summary>The VM boots when its disks have left a node that shuts down, or when that node is back.</summary>
    public const string NodeShuttingDown = "NodeShuttingDown";

    /// <summary>The VM waits for the VMs that the message names, because of <c>spec.startOrder</c>.</summary>
    public const string WaitingForVm = "WaitingForVm";

    /// <summary>The VM is stopped until the power returns, or until you run <c>kubectl colo site start</c>.</summary>
    public const string SiteShutDown = "SiteShutDown";

    /// <summary>The VM has failed. The message gives the cause and the time of the next attempt.</summary>
    public const string BackOff = "BackOff";

    /// <summary>The keeper of the primary VM does not answer.</summary>
    public const string PrimarySilent = "PrimarySilent";

    /// <summary>The secondary VM does not report that it is in lockstep.</summary>
    public const string SecondarySilent = "SecondarySilent";

    /// <summary>The secondary VM has failed. The message gives the time of the next attempt.</summary>
    public const string SecondaryFailed = "SecondaryFailed";

    /// <summary>A volume has no secondary in sync, or the other node is cordoned or excluded.</summary>
    public const string NeedsSecondNode = "NeedsSecondNode";

    /// <summary>The node on which the VM would start lacks memory, CPU, pods or devices, or its kubelet admits no pods.</summary>
    public const string NoRoom = "NoRoom";

    /// <summary>The VM runs, but its keeper reports a problem.</summary>
    public const string Impaired = "Impaired";

    /// <summary>The guest has waited in its firmware or boot loader for 20 s. Look at its screen or console.</summary>
    public const string InFirmware = "InFirmware";

    /// <summary>The guest sleeps or has halted, and the keeper has failed to wake it.</summary>
    public const string GuestAsleep = "GuestAsleep";

    /// <summary>Lockstep is suspended. <c>kubectl colo vm protect</c> resumes it.</summary>
    public const string Suspended = "Suspended";

    /// <summary>A change of the spec, or the mode Lockstep, needs a boot. Run <c>kubectl colo vm restart</c>.</summary>
    public const string RestartRequired = "RestartRequired";

    /// <summary>A disk or a card is being added or removed, or waits for that.</summary>
    public const string HotPlug = "HotPlug";

    /// <summary>The VM's volumes are not on the same nodes.</summary>
    public const string DisksApart = "DisksApart";

    /// <summary>A volume's primary must leave the node of the future secondary VM first.</summary>
    public const string DisksMoving = "DisksMoving";

    /// <summary>The VM waits for a volume that does not answer.</summary>
    public const string DiskStalled = "DiskStalled";

    /// <summary>A volume is being filled from its source.</summary>
    public const string Importing = "Importing";

    /// <summary>A volume could not be filled from its source.</summary>
    public const string ImportFailed = "ImportFailed";

    /// <summary>The VM's disks are being reverted. If that command has ended, repeat it.</summary>
    public const string Reverting = "Reverting";

    /// <summary>A Standby keeps the VM stopped, because it belongs to another cluster.</summary>
    public const string Standby = "Standby";

    /// <summary>The VM may be running in another cluster. See the condition Superseded of its volumes.</summary>
    public const string Superseded = "Superseded";

    /// <summary>A volume does not exist.</summary>
    public const string VolumeMissing = "VolumeMissing";

    /// <summary>A volume is being created, changed or grown, or is not served.</summary>
    public const string VolumeNotReady = "VolumeNotReady";

    /// <summary>A pod or another VM uses a volume.</summary>
    public const string VolumeInUse = "VolumeInUse";

    /// <summary>A volume needs mode HighAvailability without checkpoints. Only that of a shared CD is read-only.</summary>
    public const string VolumeUnsuitable = "VolumeUnsuitable";

    /// <summary>Another volume has the name that the volume of a disk would get.</summary>
    public const string VolumeNameTaken = "VolumeNameTaken";

    /// <summary>The API server refused to create the volume of a disk.</summary>
    public const string VolumeRefused = "VolumeRefused";

    /// <summary>The cloud-init data is missing, unreadable or invalid.</summary>
    public const string CloudInitUnusable = "CloudInitUnusable";

    /// <summary>A bridge is not in the Helm value <c>vm.allowedBridges</c>.</summary>
    public const string BridgeNotAllowed = "BridgeNotAllowed";

    /// <summary>The spec is invalid. The message names the fault.</summary>
    public const string InvalidSpec = "InvalidSpec";
}
