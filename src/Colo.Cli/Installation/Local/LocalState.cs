using System.Text;
using System.Text.Json;
using Colo.Cli.Manifests;
using Colo.Contracts;
using Colo.Control;
using Colo.Linux;
using Microsoft.Win32.SafeHandles;

namespace Colo.Cli.Installation.Local;

/// <summary>One agent of this installation. Its port stays the same after a restart.</summary>
public sealed record LocalAgent(string Node, int MetricsPort);

public sealed record LocalVolume(string Uid, ReplicatedVolume Manifest, VolumeIntent Intent)
{
    public string Name => Manifest.Metadata.Name;

    /// <summary>The size before the first change of spec.size. Null if there was none.</summary>
    public ByteQuantity? FirstSize { get; init; }

    public LocalVolume With(ReplicatedVolume manifest) => this with
    {
        FirstSize = manifest.Spec.Size == Manifest.Spec.Size ? FirstSize : FirstSize ?? Manifest.Spec.Size,
        Manifest = manifest,
    };

    /// <summary>The rules that a change to this spec breaks. A size that has found no room can be lowered again.</summary>
    public IEnumerable<VolumeChangeRule> RulesAgainst(ReplicatedVolumeSpec wanted, LocalLayout layout)
    {
        ReplicatedVolumeSpec reached = wanted.Size == Manifest.Spec.Size ? Manifest.Spec : Manifest.Spec with
        {
            Size = new(Math.Max((FirstSize ?? Manifest.Spec.Size).Bytes, layout.RecordOf(Uid).Read()?.MinSizeBytes ?? 0)),
        };
        return VolumeRules.Changes.Where(rule => !rule.Holds(reached, wanted));
    }

    /// <summary>
    /// The nodes that have had a replica, like the finalizers in Kubernetes. If the record is lost, an empty pool there counts as not
    /// mounted. Null if there was none.
    /// </summary>
    public IReadOnlyList<string>? Holders { get; init; }
}

/// <summary>The content of state.json. It is replaced atomically and survives a power cut.</summary>
public sealed record LocalState(IReadOnlyList<LocalAgent> Agents, IReadOnlyList<LocalVolume> Volumes, bool RestartAgents)
{
    /// <summary>The last one gets an agent with the first volume that has three copies.</summary>
    public static IReadOnlyList<string> NodeNames { get; } = ["node-a", "node-b", "node-c"];

    public IReadOnlyList<LocalVm> Vms { get; init; } = [];

    public IReadOnlyList<SecretManifest>? Secrets { get; init; }

    public IEnumerable<string> Nodes => Agents.Select(a => a.Node);

    public IEnumerable<string> Pools => Volumes.Select(v => v.Manifest.Spec.StoragePool).Append("default").Distinct(StringComparer.Ordinal);

    public SourceVolume? SourceOf(ReplicatedVolume copy) => copy.Spec.Source switch
    {
        { Pvc: not null } => SourceVolume.Missing("There are no claims without Kubernetes. Use spec.source.volume."),
        { Volume: { } name } => Volumes.FirstOrDefault(v => v.Name == name && v.Manifest.Metadata.Namespace == copy.Metadata.Namespace)
            is { } found
            ? new(copy.Metadata.Namespace, name, found.Uid)
            : SourceVolume.Missing($"The source volume {name} does not exist. Add its manifest, or name another source."),
        _ => null,
    };

    public static LocalState? Load(LocalLayout layout)
    {
        layout.RequireOwn();
        try
        {
            LocalState state = VolumeDocument.FromJson<LocalState>(File.ReadAllText(layout.State));
            if (!state.IsComplete())
            {
                throw new JsonException("an agent, a volume or a VM is incomplete");
            }

            return state.InvalidName() is { } name
                ? throw new CommandException(ExitCode.Failed, $"{layout.State}: '{Printable.Of(name)}' is not a valid name")
                : state;
        }
        catch (Exception e) when (e is FileNotFoundException or DirectoryNotFoundException)
        {
            return null;
        }
        catch (Exception e) when (e is JsonException or IOException or UnauthorizedAccessException)
        {
            throw new CommandException(ExitCode.Failed, $"{layout.State}: {e.Message}");
        }
    }

    public static LocalState LoadRequired(LocalLayout layout) =>
        Load(layout) ?? throw new CommandException(
            ExitCode.NotRunning, $"nothing is set up in {layout.Root}. Run `coloctl local up -f volume.yaml`");

    public void Save(LocalLayout layout) => SaveJson(layout.State, this);

    public static void SaveJson<T>(string path, T value)
    {
        string temporary = path + ".new";
        using SafeFileHandle file = PrivateFile.Create(temporary);
        RandomAccess.Write(file, Encoding.UTF8.GetBytes(VolumeDocument.ToJson(value) + "\n"), 0);
        FileSync.Flush(file, temporary);
        File.Move(temporary, path, overwrite: true);

        // The rename also changed this inode, so flushing the file persists the rename. Records do the same.
        FileSync.Flush(file, path);
    }

    private bool IsComplete() => this is { Agents: not null, Volumes: not null, Vms: not null }
        && Agents.All(agent => agent is not null)
        && Volumes.All(volume => volume is { Manifest: { Metadata: not null, Spec: not null } })
        && Vms.All(vm => vm is { Manifest: { Metadata: not null, Spec: not null } });

    /// <summary>These names become parts of paths, some of which `down --delete-data` deletes recursively.</summary>
    private string? InvalidName() => Nodes.Concat(Pools).Concat(Volumes.SelectMany(v => new[] { v.Name, v.Uid }))
        .Concat(Vms.Select(vm => vm.Uid))
        .Select(name => name ?? "")
        .FirstOrDefault(name => name is "" or "." or ".." || name.Any(c => c == '/' || char.IsControl(c)));
}
