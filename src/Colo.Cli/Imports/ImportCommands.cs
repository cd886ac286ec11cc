using System.CommandLine;
using System.Text;
using Colo.Cli.Installation;
using Colo.Cli.Output;
using Colo.Cli.Uploads;
using Colo.Cli.VmSnapshots;
using Colo.Contracts;

namespace Colo.Cli.Imports;

/// <summary>`vm import` and `vm create`. Both check all input first, then create a stopped VM, and upload its disks.</summary>
internal static class ImportCommands
{
    /// <summary>Annotation on a VM. Identifies the import that has not ended, so that a repeated command completes it.</summary>
    private const string SourceAnnotation = "colo.dev/importing";

    private static readonly Option<bool> DryRun = new("--dry-run") { Description = "Create nothing. With -o yaml, print the manifest" };

    public static Command Import(Mode mode)
    {
        Argument<string[]> files = new("file")
        {
            Description = "Path or URL of an OVA, OVF or VMX, or of each disk in the order of booting",
            Arity = ArgumentArity.OneOrMore,
        };
        Option<string?> name = new("--name") { Description = "Name of the VM (default: its former one)", HelpName = "NAME" };
        Option<bool> start = new("--start") { Description = "Boot the VM afterwards. Power the original off first" };
        Option<string?> member = new("--vm") { Description = "The VM to take from an OVF that has several", HelpName = "ID" };
        Command command = new("import", "Create a VM from a cloud image, or the files of VMware, VirtualBox or Hyper-V")
        {
            files, name, member, start,
        };
        return Complete(mode, command, parsed =>
            new(parsed.GetValue(files)!, parsed.GetValue(name), parsed.GetValue(start), read => read) { Member = parsed.GetValue(member) });
    }

    public static Command Create(Mode mode)
    {
        Argument<string> name = new("vm") { Description = "Name of the new VM" };
        Option<string> iso = new("--iso") { Description = "Path or URL of the installer's image", HelpName = "FILE", Required = true };
        Command command = new("create", "Create a VM with an empty disk, and boot it from an ISO") { name, iso };
        return Complete(mode, command, parsed => new(
            [parsed.GetValue(iso)!], parsed.GetValue(name), Starts: true,
            read => WithEmptyDisk(read, new ImportPlan(parsed).SystemOf(read.Vm))));
    }

    /// <summary>The empty disk comes first, so that the installed system boots in place of the installer.</summary>
    private static ImportedFiles WithEmptyDisk(ImportedFiles read, GuestOS system)
    {
        if (read.Vm is not { Disks: [var cd], Cards: [{ Network: ImportPlan.AnyNetwork } card] })
        {
            throw new CommandException(ExitCode.Usage, "--iso needs an ISO image. Use `vm import` for a whole VM");
        }

        // The installer of Windows has no virtio drivers, and that of Windows 11 requires the rest.
        bool isWindows = system == GuestOS.Windows;
        string devices = isWindows ? "" : "virtio";
        ForeignVm vm = read.Vm with
        {
            Disks = [new(null, devices) { CapacityBytes = ImportPlan.EmptyDisk.Bytes }, cd with { IsCdrom = true }],
            Cards = [card with { Model = devices }],
        };
        return new(
            isWindows ? vm with { Firmware = Firmware.Uefi, SecureBoot = true, Tpm = true, Cores = 2, MemoryBytes = 4L << 30 } : vm,
            [null, .. read.Images])
        { IsNew = true };
    }

    private static Command Complete(Mode mode, Command command, Func<ParseResult, Request> requestOf)
    {
        Array.ForEach([.. ImportPlan.Options, DryRun, Documents.Format], command.Add);
        command.Refuse(result => result.IsOn(Documents.Format) && !result.IsOn(DryRun), "--output needs --dry-run");
        return mode.Request(command, async (installation, parsed, token) =>
        {
            Encoding.RegisterProvider(CodePagesEncodingProvider.Instance);
            Request request = requestOf(parsed);
            _ = request.Name is null ? null : SnapshotNames.RequireForVolume(request.Name);
            WebFolder?[] downloads = [.. request.Files.Select(WebFolder.Of)];
            ImportPlan plan = new(parsed);
            ImportedFiles read = request.Complete(await ImportedFiles.ReadAsync(
                await OpenAsync(request, downloads, token), request.Member, vm => plan.SpecOf(vm, []), token));
            ProtectedVirtualMachine wanted = new()
            {
                Metadata = new() { Namespace = installation.Namespace, Name = request.Name ?? ImportPlan.NameFor(read.Vm) },
                Spec = plan.SpecOf(read.Vm, read.Images),
            };
            Describe(wanted, read, parsed);
            if (!parsed.GetValue(DryRun))
            {
                await FillAsync(installation, await EnsureAsync(installation, wanted, parsed, token), read, request, parsed, token);
                Array.ForEach(downloads, folder => folder?.DeleteDownloads());
            }

            return ExitCode.Ok;
        });
    }

    private static async Task<List<(SourceFolder, SourceFile)>> OpenAsync(Request request, WebFolder?[] downloads, CancellationToken token)
    {
        List<(SourceFolder, SourceFile)> given = [];
        foreach ((string path, WebFolder? web) in request.Files.Zip(downloads))
        {
            given.Add(web is null ? SourceFolder.OfPath(path) : (web, await web.DownloadAsync(token)));
        }

        return given;
    }

    private static void Describe(ProtectedVirtualMachine vm, ImportedFiles read, ParseResult parsed)
    {
        VmSpec spec = vm.Spec;
        TextWriter output = Documents.TryWrite(parsed.GetValue(Documents.Format), vm) ? Console.Error : Console.Out;
        string[] differences = read.IsNew ? [] : [.. ImportPlan.DifferencesOf(read.Vm, spec)];
        string[] lines =
        [
            $"{vm.Metadata.Name}: {spec.Cpu.Cores} {(spec.Cpu.Cores == 1 ? "core" : "cores")}, {spec.Memory} of memory, {spec.Firmware}"
                + $"{(spec.SecureBoot ? ", Secure Boot" : "")}{(spec.Tpm ? ", TPM" : "")}"
                + $"{(spec.GuestOS == GuestOS.Windows ? ", Windows" : "")}{(spec.Uuid is null ? "" : $", UUID {spec.Uuid}")}",
            .. spec.Disks.Zip(read.Images, (disk, image) => $"  {disk.Name}: {disk.Size}, {disk.Device}, {image?.Name ?? "empty"}"),
            .. spec.Networks.Select(card => $"  {card.Name}: {card.Model}, {card.Mac ?? "a new MAC address"}, "
                + $"on {card.Bridge ?? card.NetworkAttachmentDefinition ?? "the pod network"}{card.Vlan:' in VLAN '0}"),
            .. differences.Length > 0 ? ["Not taken over:"] : Array.Empty<string>(),
            .. differences.Select(difference => $"  {difference}"),
        ];
        Array.ForEach(lines, line => output.WriteLine(Printable.Of(line)));
    }

    /// <summary>The annotations keep the operator from creating the volumes too.</summary>
    private static async Task<ProtectedVirtualMachine> EnsureAsync(
        IInstallation installation, ProtectedVirtualMachine wanted, ParseResult parsed, CancellationToken token)
    {
        (IManifests manifests, string name) = (installation.Manifests, wanted.Metadata.Name);
        string mark = VolumeFill.IdOf(VolumeDocument.ToJson(wanted.Spec));
        ProtectedVirtualMachine? vm = await manifests.FindVmAsync(name, token);
        if (vm is { Metadata: var known }
            && (known.DeletionTimestamp is not null || known.Annotations?.GetValueOrDefault(SourceAnnotation) != mark))
        {
            throw new CommandException(ExitCode.Usage, known.Annotations?.ContainsKey(SourceAnnotation) == true
                ? $"an import of '{name}' with other hardware has not ended. Repeat that command. {WayOut(installation, vm)}"
                : $"a VM '{name}' exists already. Choose another name");
        }

        Dictionary<string, string> annotations = new(StringComparer.Ordinal) { [SourceAnnotation] = mark };
        List<ReplicatedVolume> missing = [];
        foreach (VmDiskSpec disk in wanted.Spec.AllDisks)
        {
            ReplicatedVolume volume = wanted.NewVolumeFor(disk)!;
            annotations[VmVolumes.UsedPrefix + disk.Name] = volume.Metadata.Name;
            ReplicatedVolume? found = await manifests.FindVolumeAsync(wanted.Metadata.Namespace, volume.Metadata.Name, token);
            missing.AddRange(found is null ? [volume]
                : vm is not null && found.WasCreatedFor(wanted, disk) ? []
                : throw SnapshotNames.VolumeExists(volume.Metadata.Name));
        }

        await VmSnapshot.RequireSurroundingsAsync(installation, wanted, token);
        vm ??= wanted with { Metadata = wanted.Metadata with { Annotations = annotations } };
        return await manifests.CreateAsync(vm, missing, [], parsed.TimeoutOfRequest(), token);
    }

    private static async Task FillAsync(
        IInstallation installation, ProtectedVirtualMachine vm, ImportedFiles read, Request request, ParseResult parsed,
        CancellationToken token)
    {
        try
        {
            foreach ((string volume, DiskImage? image) in vm.VolumeNames().Zip(read.Images))
            {
                await (image is null ? Task.CompletedTask : new Upload(installation, volume, image).RunAsync(parsed.GivenTimeout(), token));
            }
        }
        catch (Exception e) when (e is CommandException or IOException)
        {
            await Console.Error.WriteLineAsync($"{vm.Metadata.Name} is incomplete. {WayOut(installation, vm)}");
            throw;
        }

        (string name, string command) = (vm.Metadata.Name, installation.Mode.Command);
        await VmRevertCommand.FinishAsync(parsed, installation, vm, request.Starts, new() { [SourceAnnotation] = null }, token);
        Console.WriteLine(QuotedCommands.Complete(request.Starts
            ? $"`{command} vm vnc {name}` shows its screen"
            : $"{installation.NameOf(vm.Metadata.Namespace, name)} is imported. Boot it with `{command} vm start {name}`"));
    }

    /// <summary>A label would also select the volumes that a former VM of this name has left.</summary>
    private static string WayOut(IInstallation installation, ProtectedVirtualMachine vm) => installation.Mode.IsLocal
        ? "To start again, choose another name or --dir"
        : $"To start again, run `kubectl delete -n {vm.Metadata.Namespace} {ProtectedVirtualMachine.Plural} {vm.Metadata.Name}` and "
            + $"`kubectl delete -n {vm.Metadata.Namespace} {ReplicatedVolume.Plural} {string.Join(' ', vm.VolumeNames())}`";

    /// <param name="Complete">Adds to what the files describe.</param>
    private sealed record Request(string[] Files, string? Name, bool Starts, Func<ImportedFiles, ImportedFiles> Complete)
    {
        public string? Member { get; init; }
    }
}
