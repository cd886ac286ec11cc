namespace Colo.Contracts;

/// <param name="Path">The field that the error names.</param>
/// <param name="Cel">The rule for the CRD, in which <c>self</c> is the spec with its defaults.</param>
public sealed record VmRule(string Path, string Cel, string Message, Func<VmSpec, bool> Holds);

/// <summary>A rule for updates. In CEL, <c>self</c> and <c>oldSelf</c> are specs. In C#, the old spec comes first.</summary>
public sealed record VmChangeRule(string Path, string Cel, string Message, Func<VmSpec, VmSpec, bool> Holds);

/// <summary>The rules that compare fields of a VM's spec. The limits of single fields are attributes in <see cref="VmSpec"/>.</summary>
public static class VmRules
{
    /// <summary>With more processors, two VMs differ so often that nearly every answer needs a checkpoint.</summary>
    public const int MaxLockstepCores = 8;

    public const int MaxGuestDisks = 8;

    /// <summary>Includes the <see cref="FirmwareDisk"/>.</summary>
    public const int MaxDisks = MaxGuestDisks + 1;

    public const int MaxNetworks = 4;

    /// <summary>The status shows no more. A guest that runs containers can have hundreds.</summary>
    public const int MaxAddresses = 16;

    public const string MachineTypePattern = "^(pc|q35|pc-(i440fx|q35)-[0-9]{1,2}[.][0-9]{1,2})$";

    /// <summary>This rule needs the status, so <c>self</c> is the whole VM. The planner reports the same as RestartRequired.</summary>
    public const string NoLockstepWithOffloadsCel =
        "self.spec.protection.mode != 'Lockstep' || oldSelf.spec.protection.mode == 'Lockstep' || !self.spec.running"
        + " || !oldSelf.spec.running || !oldSelf.?status.?record.?machine.?offloads.orValue(false)";

    public const string NoLockstepWithOffloads =
        "cannot become Lockstep while the VM runs with network offloads in the kernel (vhost), whose frames cannot be held. Set running "
            + "to false first";

    /// <summary>A virtio disk has a serial number of 20 characters.</summary>
    internal const string DeviceNameAllowed = "1 to 20 lower-case letters, digits or '-'";

    private const string IsRestart = "self.protection.mode != 'Lockstep'";

    public static IReadOnlyList<SpecField> Fields { get; } = SpecField.Of<VmSpec>();

    public static IReadOnlyList<VmRule> All { get; } =
    [
        new("cpu.cores", $"{IsRestart} || self.cpu.cores <= {MaxLockstepCores}",
            $"must be at most {MaxLockstepCores} in mode Lockstep",
            s => !IsLockstep(s) || s.Cpu.Cores <= MaxLockstepCores),
        new("cpu.model", $"{IsRestart} || !({ModelOf("self")} in ['host', 'max'])",
            "must be a named model in mode Lockstep, because passthrough of the node's processor makes the two VMs differ",
            s => !IsLockstep(s) || !s.Cpu.DependsOnNode),
        .. VmHardwareRules.All,
        .. VmDiskRules.All,
        .. VmNetworkRules.All,
        .. CloudInitRules.All,
        new("protection.suspended", $"!self.protection.suspended || !({IsRestart})",
            "needs mode Lockstep",
            s => !s.Protection.Suspended || IsLockstep(s)),
    ];

    public static IReadOnlyList<VmChangeRule> Changes { get; } =
    [
        new("hardwareVersion", $"has(self.hardwareVersion) || {VersionOf("self")} == {VersionOf("oldSelf")}",
            "must be set, because this change would alter its default. `kubectl colo vm status` shows the present version",
            (old, now) => now.HardwareVersion is not null || old.EffectiveHardwareVersion == now.EffectiveHardwareVersion),
    ];

    /// <summary>The limits and rules that a spec breaks. A stored VM may be older than a rule.</summary>
    public static IEnumerable<string> FaultsOf(VmSpec spec) =>
        FaultsOf(spec, Fields).Concat(All.Where(rule => !rule.Holds(spec)).Select(rule => $"spec.{rule.Path} {rule.Message}"));

    /// <summary>The texts of a machine become arguments of QEMU and of ip, in which a comma or a space would add an option.</summary>
    public static IEnumerable<string> FaultsOf(VmMachine machine) => FaultsOf(
        new VmSpec
        {
            HardwareVersion = machine.HardwareVersion,
            MachineType = machine.Type,
            Uuid = machine.Uuid,
            Serial = machine.Serial,
            GuestOS = machine.GuestOS,
            TimeZone = machine.TimeZone,
            Cpu = machine.Cpu,
            Memory = machine.Memory,
            Disks = [.. machine.GuestDisks.Select(disk => new VmDiskSpec { Name = disk.Name, Volume = disk.Volume, Slot = disk.Slot })],
            Networks = machine.Networks,
        })
        .Concat(machine.Disks.Where(disk => !VolumeRules.IsName(disk.Uid)).Select(_ => "the UID of a disk must be 1 to 63 of [a-z0-9-]"))
        .Concat(machine.Disks.Select(machine.SocketOf).CountBy(socket => socket)
                .Where(socket => socket is not { Key: >= 0 and < MaxDisks, Value: 1 })
                .Select(_ => $"the disks must have different sockets below {MaxDisks}"))
            .Concat(machine.GenerationId is { } id && !Guid.TryParseExact(id, "D", out _) ? ["the generation ID must be a UUID"] : []);

    private static IEnumerable<string> FaultsOf(object section, IReadOnlyList<SpecField> fields) => fields.SelectMany(field =>
        field.Property.GetValue(section) is not { } value ? []
        : field.Limits.Where(limit => !limit.Holds(value)).Select(limit => $"spec.{field.Path} {limit.Message}")
            .Concat((value as IEnumerable<object> ?? [value]).SelectMany(inner => FaultsOf(inner, field.Fields))));

    /// <summary>The same as <see cref="VmSpec.EffectiveHardwareVersion"/>.</summary>
    private static string VersionOf(string spec) =>
        $"(has({spec}.hardwareVersion) ? {spec}.hardwareVersion : {VmHardwareRules.NeedsVersion3(spec)} ? 3"
        + $" : !has({spec}.cloudInit) && {spec}.firmware == 'Bios'"
        + $" && {spec}.disks.all(d, d.device == 'Virtio' && !has(d.size))"
        + $" && {spec}.networks.all(n, has(n.bridge) || has(n.networkAttachmentDefinition)) ? 1 : 2)";

    private static string ModelOf(string spec) => $"(has({spec}.cpu.model) ? {spec}.cpu.model : '{CpuSpec.Version1Model}')";

    private static bool IsLockstep(VmSpec spec) => spec.Protection.Mode == ProtectionMode.Lockstep;
}
