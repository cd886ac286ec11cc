using System.Text.Json.Nodes;

namespace Colo.VmKeeper;

/// <summary>The guest's network cards, and what each leads to. Only those of a live primary are connected.</summary>
/// <param name="monitor">Connects to this instance's QEMU.</param>
internal sealed class VmNetworks(VmMachine machine, KeeperOptions options, Func<CancellationToken, Task<QmpClient>> monitor)
{
    private Task trunkAnnouncements = Task.CompletedTask;
    private bool isAttached;

    public VmMachine Machine { get; set; } = machine;

    public IEnumerable<string> QemuArguments => Machine.Networks.SelectMany((network, i) => (string[])
    [
        .. BackendOf(network, i).QemuArguments,
        "-device", $"{DriverOf(network)}{(HasPortableOffloads(network) ? QemuCommand.WithoutRecentOffloads : "")},"
            + $"netdev=net{Machine.NumberOfCard(i)},mac={network.Mac},romfile={PciSlots.OfCard(Machine.Profile, Machine.NumberOfCard(i))}"
            + (Machine.Profile.KeepsSlots ? $",id={PciSlots.IdOf(network)}" : ""),
    ]);

    /// <summary>False after a lockstep, a disconnection or a restart of the keeper, which then connects the networks again.</summary>
    /// <remarks>Set it when QEMU has announced the running guest. The announcements in the VLANs of trunks then follow.</remarks>
    public bool IsAnnounced
    {
        get;
        set
        {
            bool begins = value && !field;
            field = value;
            trunkAnnouncements = begins ? AnnounceTrunksAsync() : trunkAnnouncements;
        }
    }

    public bool HasLostBridge => Backends.OfType<BridgedTap>().Any(tap => tap.HasLostBridge);

    public bool NeedsDhcpServer => Backends.OfType<RoutedTap>().Any();

    private IEnumerable<INetworkBackend> Backends => Machine.Networks.Select(BackendOf);

    /// <summary>Requires that each network exists.</summary>
    /// <exception cref="IOException">A network is missing.</exception>
    public Task PrepareAsync(CancellationToken token) => ForEachAsync(backend => backend.PrepareAsync(token));

    /// <summary>On the target of a migration. Shortens the next <see cref="ConnectAsync"/>.</summary>
    /// <exception cref="IOException">A network is missing.</exception>
    public async Task AttachAsync(CancellationToken token)
    {
        await ForEachAsync(backend => backend.AttachAsync(token));
        isAttached = true;
    }

    /// <summary>Call this only for a VM without a secondary.</summary>
    /// <exception cref="IOException">A network is missing. The others are connected.</exception>
    public async Task ConnectAsync(CancellationToken token)
    {
        await trunkAnnouncements.WaitAsync(token);
        bool isQuick = Interlocked.Exchange(ref isAttached, false) && !HasLostBridge;
        await ForEachAsync(backend => isQuick ? backend.RaiseAsync(token) : backend.ConnectAsync(token));
    }

    public Task DisconnectAsync()
    {
        IsAnnounced = false;
        return ForEachAsync(backend => backend.DisconnectAsync());
    }

    public long CountSentPackets() => Machine.Networks.Select(TapOf).Sum(tap => tap.CountPacketsOfGuest());

    /// <summary>Gives the running guest a card of the machine that it lacks. The next supervision announces it.</summary>
    /// <exception cref="IOException">Its network is missing, or QEMU has rejected it.</exception>
    public async Task AddAsync(QmpClient qemu, int index, CancellationToken token)
    {
        VmNetworkSpec network = Machine.Networks[index];

        // Other networks have no hot plug. The guest has ejected such a card itself, and its netdev has stayed.
        if (network.Bridge is not null)
        {
            INetworkBackend backend = BackendOf(network, index);
            await backend.PrepareAsync(token);
            await RemoveNetdevAsync(qemu, Machine.NumberOfCard(index), token);
            await TapOf(network, index).AddToAsync(qemu, token);
            await backend.ConnectAsync(token);
        }

        JsonObject card = PciSlots.Place(network);
        (card["driver"], card["netdev"]) = (DriverOf(network), $"net{Machine.NumberOfCard(index)}");
        (card["mac"], card["romfile"]) = (network.Mac, "");
        if (HasPortableOffloads(network))
        {
            QmpValue known = await qemu.RunAsync("device-list-properties", new() { ["typename"] = DriverOf(network) }, token);
            foreach (string offload in QemuCommand.RecentOffloads.Split(' ').Where(o => known.Items.Any(p => p["name"].Text == o)))
            {
                card[offload] = false;
            }
        }

        await qemu.RunAsync("device_add", card, token);
        IsAnnounced = false;
    }

    /// <summary>Its tap vanishes, also one that an interrupted addition has only passed to QEMU. May be repeated.</summary>
    public static async Task RemoveNetdevAsync(QmpClient qemu, int number, CancellationToken token)
    {
        await qemu.TryRunAsync("netdev_del", new() { ["id"] = $"net{number}" }, token);
        await qemu.TryRunAsync("closefd", new() { ["fdname"] = $"net{number}" }, token);
    }

    /// <summary>A failure means that QEMU or its tap has ended, which the keeper's next step reports.</summary>
    private async Task AnnounceTrunksAsync() => await Task.WhenAll(Machine.Networks.Index().Where(card => card.Item.Trunk is not null)
        .Select(card => new TrunkAnnouncer(card.Item, TapOf(card.Item, card.Index), monitor))
        .Select(announcer => announcer.RunAsync(() => IsAnnounced, CancellationToken.None)))
        .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);

    private bool HasPortableOffloads(VmNetworkSpec network) => Machine.PortableOffloads && network.Model == NetworkModel.Virtio;

    private static string DriverOf(VmNetworkSpec network) => network.Model switch
    {
        NetworkModel.E1000 => "e1000",
        NetworkModel.E1000e => "e1000e",
        NetworkModel.Vmxnet3 => "vmxnet3",
        _ => "virtio-net-pci",
    };

    private TapDevice TapOf(VmNetworkSpec network, int index) =>
        new(options.VmUid, options.Token, network.Slot ?? index, Machine.HasOffloads(network), vhost: Machine.Offloads);

    private INetworkBackend BackendOf(VmNetworkSpec network, int index)
    {
        TapDevice tap = TapOf(network, index);
        return !network.IsPodNetwork ? new BridgedTap(network, index, tap)
            : options.PodNetwork.Length > 0 ? new RoutedTap(network, tap)
            : new UserNetwork(network, network.Slot ?? index, monitor);
    }

    private Task ForEachAsync(Func<INetworkBackend, Task> action) => Task.WhenAll(Machine.Networks.Select(async (network, index) =>
    {
        try
        {
            await action(BackendOf(network, index));
        }
        catch (IOException e)
        {
            throw new IOException($"the network {network.Name} is not available: {e.Message.TrimEnd('.')}", e);
        }
    }));
}
