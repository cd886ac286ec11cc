using System.CommandLine;
using System.Globalization;
using System.Net.NetworkInformation;
using System.Text.RegularExpressions;
using Colo.Cli.Output;
using Colo.Cli.Uploads;
using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using YamlDotNet.Core;

namespace Colo.Cli.Imports;

/// <summary>Turns a foreign VM and the user's options into a manifest.</summary>
internal sealed partial class ImportPlan(ParseResult parsed)
{
    /// <summary>The network of a card that no descriptor names.</summary>
    public const string AnyNetwork = "";

    private const string Pod = "pod", None = "none", Multus = "multus:";

    /// <summary>Leaves room for a disk's name in that of its volume.</summary>
    private const int MaxNameLength = 56;

    private static readonly ByteQuantity DefaultMemory = ByteQuantity.FromGibibytes(2);

    private static readonly Option<ByteQuantity?> Memory =
        SizeOption.Create("--memory", $"Memory of the guest (default: as described, or {DefaultMemory})");

    public static readonly ByteQuantity EmptyDisk = ByteQuantity.FromGibibytes(32);

    private static readonly Option<ByteQuantity?> Size =
        SizeOption.Create("--size", $"Size of the first disk (default: that of its image, or {EmptyDisk} if it is empty)");

    private static readonly Option<string[]> SshKeys =
        new("--ssh-key") { Description = "A public SSH key or its file, for a guest with cloud-init", HelpName = "KEY" };

    private static readonly Option<int?> Cores = new("--cores") { Description = "Number of processors (default: as described, or 1)" };

    private static readonly Option<Firmware?> Boot =
        CommonOptions.Choice<Firmware>("The firmware (default: as described, or bios)", "--firmware");

    private static readonly Option<DeviceSet?> Devices = CommonOptions.Choice<DeviceSet>(
        "Virtio is fastest. The others come with an Intel card, and need no further drivers (default: as described)", "--devices");

    private static readonly Option<GuestOS?> Guest =
        CommonOptions.Choice<GuestOS>("The guest's operating system (default: as described, or other)", "--os");

    private static readonly Option<bool?> SecureBoot = new("--secure-boot") { Description = "Use Secure Boot (default: as described)" };

    private static readonly Option<string?> TimeZone =
        new("--time-zone") { Description = "The zone that is selected in Windows, such as Europe/Berlin", HelpName = "ZONE" };

    private static readonly Option<string[]> Networks = new("--network")
    {
        Description = $"Connect a network's cards to BRIDGE, BRIDGE:VLAN, {Pod}, {Multus}NAME or {None}. Without NETWORK=, all others",
        HelpName = "NETWORK=BRIDGE",
    };

    public static IEnumerable<Option> Options => [Size, Networks, Memory, Cores, Boot, SecureBoot, Devices, Guest, TimeZone, SshKeys];

    /// <summary>Reads each file only once, so it may be a pipe.</summary>
    private string[] Keys => field ??= [.. (parsed.GetValue(SshKeys) ?? []).SelectMany(KeysIn).Distinct(StringComparer.Ordinal)];

    [GeneratedRegex("[^a-z0-9]+", RegexOptions.None, -1)]
    private static partial Regex Separators { get; }

    public static string NameFor(ForeignVm vm) =>
        Separators.Replace(vm.Name.ToLowerInvariant(), "-").Trim('-') is [_, ..] name
            ? name[..Math.Min(name.Length, MaxNameLength)].TrimEnd('-')
            : throw new CommandException(ExitCode.Usage, $"the VM's name '{vm.Name}' has no Latin letter or digit. Give it a --name");

    /// <summary>Lists what the manifest lacks, or has in another form.</summary>
    public static IEnumerable<string> DifferencesOf(ForeignVm vm, VmSpec spec) => vm.LeftOut
        .Concat(
        [
            vm.Firmware == Firmware.Uefi ? "the UEFI variables, with their boot entries" : null,
            vm.SecureBoot && !spec.SecureBoot ? "Secure Boot" : null,
            vm.Tpm ? "the content of the TPM. A disk that it unlocks, as with BitLocker, needs its recovery key" : null,
            spec is { GuestOS: GuestOS.Windows, TimeZone: null } ? $"the time zone. Give {TimeZone.Name}, unless Windows uses UTC" : null,
            spec.Profile.HasIdentity ? null
                : "the UUID, a generation ID and the settings for Windows. The hardware with IDE lacks them, but --devices sata has them",
        ])
        .Concat(vm.Disks.Zip(spec.Disks)
            .Where(pair => pair.First is { IsCdrom: false, Controller: not "" } && DeviceChoice.SameAs(pair.First) != pair.Second.Device)
            .Select(pair => $"the controller {pair.First.Controller}. {pair.Second.Name} is a {pair.Second.Device} disk"
                + (vm.IsWindows && pair.Second == spec.Disks[0] ? ", from which Windows boots only if it has had one before" : "")))
        .Concat(vm.Cards.Index().Where(card => card.Item.Network != AnyNetwork).Select(card => DifferenceOf(card.Item, card.Index, spec)))
        .OfType<string>().Distinct(StringComparer.Ordinal);

    public GuestOS SystemOf(ForeignVm vm) => parsed.GetValue(Guest) ?? (vm.IsWindows ? GuestOS.Windows : GuestOS.Other);

    /// <param name="images">Empty before they are read.</param>
    /// <exception cref="CommandException">The VM would be invalid.</exception>
    public VmSpec SpecOf(ForeignVm vm, IReadOnlyList<DiskImage?> images)
    {
        Firmware firmware = parsed.GetValue(Boot) ?? vm.Firmware ?? Firmware.Bios;
        DeviceChoice devices = new(parsed.GetValue(Devices), firmware, SystemOf(vm));
        VmSpec spec = new()
        {
            Running = false,
            HardwareVersion = 2,
            Firmware = firmware,
            Cpu = new() { Cores = parsed.GetValue(Cores) ?? vm.Cores ?? 1 },
            Memory = parsed.GetValue(Memory) ?? (vm.MemoryBytes is { } bytes ? new(WholeMebibytes(bytes)) : DefaultMemory),
            Disks = [.. vm.Disks.Select((_, index) => DiskOf(vm, index, images.ElementAtOrDefault(index), devices))],
            Networks = NetworksOf(vm, devices),
            CloudInit = Keys.Length > 0 ? new() { SshKeys = Keys } : null,
        };
        spec = spec.Disks.Any(disk => disk.Device == DiskDevice.Ide) ? spec : spec with
        {
            HardwareVersion = 3,
            SecureBoot = parsed.GetValue(SecureBoot) ?? (vm.SecureBoot && firmware == Firmware.Uefi),
            Tpm = vm.Tpm,
            Uuid = vm.Identity?.Uuid.ToString(),
            Serial = vm.Identity?.Serial,
            GuestOS = SystemOf(vm),
            TimeZone = parsed.GetValue(TimeZone) is { } zone && !TimeZoneInfo.TryFindSystemTimeZoneById(zone, out _)
                ? throw new CommandException(ExitCode.Usage, $"{TimeZone.Name}: '{zone}' is no time zone, such as Europe/Berlin")
                : parsed.GetValue(TimeZone),
        };
        return VmRules.FaultsOf(spec).FirstOrDefault() is { } fault
            ? throw new CommandException(ExitCode.Usage, $"the VM would be invalid: {fault}")
            : spec;
    }

    private static long WholeMebibytes(long bytes) => Math.Max(1, (bytes + (1 << 20) - 1) >> 20) << 20;

    private static string CardName(int index) => $"net{index + 1}";

    private static string? DifferenceOf(ForeignCard card, int index, VmSpec spec) =>
        spec.Networks.FirstOrDefault(network => network.Name == CardName(index)) switch
        {
            null => $"the card on '{card.Network}'",
            { Mac: null } kept when card.Mac is not null => $"the invalid MAC address {card.Mac} of {kept.Name}",
            var kept when card.Model.Length > 0 && DeviceChoice.SameAs(card) != kept.Model =>
                $"the card's model {card.Model}. {kept.Name} has the model {kept.Model}, which the guest may see as a new interface",
            _ => null,
        };

    private static string? MacOf(ForeignCard card) =>
        PhysicalAddress.TryParse(card.Mac, out PhysicalAddress? address) && address.GetAddressBytes() is [var first, _, _, _, _, _] bytes
        && first % 2 == 0 && bytes.ContainsAnyExcept((byte)0)
            ? string.Join(':', bytes.Select(part => $"{part:x2}"))
            : null;

    /// <summary>No message quotes the text, which may be a private key.</summary>
    private static IEnumerable<string> KeysIn(string given)
    {
        try
        {
            bool isFile = !CloudInitRules.PublicKey.IsMatch(given) && !CloudInitRules.PrivateKey.IsMatch(given);
            string text = isFile ? YamlFile.ReadText(File.OpenRead(given)) : given;
            return CloudInitData.Of(new() { SshKeys = [text] }, secret: null).SshKeys is [_, ..] keys
                ? keys
                : throw new InvalidDataException("the file has no key");
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or ArgumentException)
        {
            throw new CommandException(
                ExitCode.Usage, $"{SshKeys.Name} is neither a public key, such as ssh-ed25519 AAAA..., nor a file that you can read");
        }
        catch (Exception e) when (e is InvalidDataException or YamlException)
        {
            throw new CommandException(ExitCode.Usage, $"{SshKeys.Name}: {e.Message.Replace("spec.cloudInit.sshKeys", "it")}");
        }
    }

    private VmDiskSpec DiskOf(ForeignVm vm, int index, DiskImage? image, DeviceChoice devices)
    {
        ForeignDisk disk = vm.Disks[index];
        ByteQuantity? wanted = index == 0 && parsed.GetValue(Size) is { } size ? new ByteQuantity(WholeMebibytes(size.Bytes)) : null;
        if (wanted?.Bytes < image?.VolumeSize.Bytes)
        {
            throw new CommandException(ExitCode.Usage, $"{Size.Name}: {image!.Name} needs at least {image.VolumeSize}");
        }

        return new()
        {
            Name = $"{(disk.IsCdrom ? "cd" : "disk")}{vm.Disks.Take(index + 1).Count(other => other.IsCdrom == disk.IsCdrom)}",
            Size = wanted ?? image?.VolumeSize ?? new(WholeMebibytes(disk.CapacityBytes)),
            Source = disk.File is null ? null : new() { Upload = true },
            Device = devices.For(vm.Disks, index),
        };
    }

    private VmNetworkSpec[] NetworksOf(ForeignVm vm, DeviceChoice devices)
    {
        Dictionary<string, string> targets = new(StringComparer.Ordinal);
        string known = string.Join(", ", vm.Cards.Select(card => $"'{card.Network}'").Except(["''"]).DefaultIfEmpty("none"));
        foreach (string mapping in parsed.GetValue(Networks) ?? [])
        {
            int at = mapping.LastIndexOf('=');
            string network = mapping[..Math.Max(0, at)];
            targets[network] = network == AnyNetwork || vm.Cards.Any(card => card.Network == network)
                ? mapping[(at + 1)..]
                : throw new CommandException(ExitCode.Usage, $"the VM has no network '{network}'. It has: {known}");
        }

        return [.. vm.Cards.Select((card, index) => NetworkOf(card, index, TargetOf(card.Network), devices)).OfType<VmNetworkSpec>()];

        string TargetOf(string network) => targets.GetValueOrDefault(network) ?? targets.GetValueOrDefault(AnyNetwork)
            ?? (network == AnyNetwork ? Pod : throw new CommandException(
                ExitCode.Usage,
                $"the network '{network}' is not mapped. Add {Networks.Name} 'NETWORK=BRIDGE', ={Pod} or ={None} for each of: {known}"));
    }

    private static VmNetworkSpec? NetworkOf(ForeignCard card, int index, string target, DeviceChoice devices)
    {
        bool isMultus = target.StartsWith(Multus, StringComparison.Ordinal);
        string[] bridge = target == Pod || isMultus ? [] : target.Split(':', 2);
        return target == None ? null : new()
        {
            Name = CardName(index),
            Bridge = bridge.FirstOrDefault(),
            Vlan = bridge is not [_, var tag] ? null
                : int.TryParse(tag, NumberStyles.None, CultureInfo.InvariantCulture, out int vlan) ? vlan
                : throw new CommandException(ExitCode.Usage, $"{Networks.Name}: the VLAN '{tag}' is not a number"),
            NetworkAttachmentDefinition = isMultus ? target[Multus.Length..] : null,
            Mac = MacOf(card),
            Model = devices.For(card),
        };
    }
}
