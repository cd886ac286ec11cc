using Microsoft.Extensions.Logging;

namespace Colo.VmKeeper;

/// <summary>The parts of this instance, which all activities of its keeper share.</summary>
internal sealed record KeptVm(KeeperOptions Options, VmDirectory Directory, QemuProcess Qemu, StoredState Stored, ILogger Log)
{
    public Orders Orders { get; } = new(Options, Stored, Log);

    /// <summary>The hardware of the start, with the disks and cards of the record.</summary>
    public VmMachine Machine { get; private set; } = WithDevices(Options, Stored.Own.Devices);

    public VmDisks Disks => LazyInitializer.EnsureInitialized(ref field, () => new(Machine, Directory, Options.Token));

    public VmFirmware Firmware => LazyInitializer.EnsureInitialized(ref field, () => new(Machine, Disks, Directory, Options.Qemu));

    public VmNetworks Networks => LazyInitializer.EnsureInitialized(ref field, () => new(Machine, Options, Qemu.ConnectAsync));

    public HolderProcess Holder { get; } = new(Directory, QemuUser.Of(Options.VmUid));

    public KeeperState Own => Stored.Own;

    public async Task DisconnectAndEnterAsync(VmState state, string reason)
    {
        // The other VM may take over. No frame may leave then, and the end of the lockstep removes what holds them.
        if (Own is { IsSecondary: false, State: not (VmState.Idle or VmState.Copying) })
        {
            await Task.WhenAny(Networks.DisconnectAsync());
        }

        Stored.Enter(state, reason);
    }

    /// <summary>Takes the devices of an order, and changes nothing in QEMU. Call this only for a VM that runs alone.</summary>
    /// <exception cref="IOException">The devices are invalid, or cannot be stored.</exception>
    public void Adopt(string devices)
    {
        if (devices.Length == 0 || devices == Own.Devices)
        {
            return;
        }

        VmMachine next = WithDevices(Options, devices);
        if (VmRules.FaultsOf(next).FirstOrDefault() is { } fault)
        {
            throw new IOException($"the devices of the order are invalid: {fault}");
        }

        Stored.Enter(Own.State, Own.Message, state => state with { Devices = devices });
        Machine = Disks.Machine = Networks.Machine = next;
        Disks.RemoveUnusedSockets();
    }

    private static VmMachine WithDevices(KeeperOptions options, string? devices)
    {
        VmMachine started = VolumeDocument.FromJson<VmMachine>(options.Machine);
        return devices is null ? started : VolumeDocument.FromJson<VmDevices>(devices).ApplyTo(started);
    }
}
