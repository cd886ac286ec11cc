using System.Collections.Concurrent;
using System.Diagnostics;
using Colo.Cli.Backups;
using Colo.Contracts;
using Colo.Control;

namespace Colo.Cli.Installation.Local;

/// <summary>The snapshots of an installation, in its control loop. It answers the commands, and finds the sources of restores.</summary>
/// <param name="vms">Returns the VMs with their current spec.</param>
internal sealed partial class LocalSnapshots(
    LocalLayout layout, SnapshotStore store, IAgents agents, Func<IEnumerable<ProtectedVirtualMachine>> vms)
{
    /// <summary>Begins the value of spec.source.snapshot for a volume that is restored from a backup.</summary>
    public const string BackupPrefix = "backup.";

    /// <summary>How long a request waits for a failover, or for the end of a guest's connection.</summary>
    private static readonly TimeSpan RetryTime = TimeSpan.FromSeconds(3), RetryPause = TimeSpan.FromMilliseconds(200);

    /// <summary>`backup restore` renews its offer several times a second.</summary>
    private static readonly TimeSpan OfferLifetime = TimeSpan.FromSeconds(30);

    private readonly List<SnapshotLoop> loops = [];
    private readonly ConcurrentDictionary<string, (SnapshotLocation Location, long At)> offers = new(StringComparer.Ordinal);

    /// <summary>Add all volumes before any other call.</summary>
    public void Add(VolumeLoop volume, IReadOnlyList<string> nodes) => loops.Add(new(layout, volume, store, agents, nodes));

    public IEnumerable<Task> Start(CancellationToken token) => [.. loops.Select(loop => loop.RunAsync(token))];

    public SnapshotSummary? SummaryOf(VolumeLoop volume) =>
        store.All.Where(s => s.IsUsable && s.VolumeUid == volume.Latest.Metadata.Uid).ToArray() is [_, ..] own
            ? new(own.Length, own.MaxBy(snapshot => snapshot.Time)!)
            : null;

    public async Task<SnapshotReply> AnswerAsync(SnapshotRequest request, CancellationToken token) => request.Verb switch
    {
        SnapshotVerb.List => await ListAsync(request, token),
        SnapshotVerb.Create => await CreateAsync(request, token),
        SnapshotVerb.Delete => Delete(SnapshotStore.Named(store.All, request.Name ?? "")),
        SnapshotVerb.Revert => await RevertAsync(SnapshotStore.Named(store.All, request.Name ?? ""), token),
        SnapshotVerb.Locate => await LocateAsync(SnapshotStore.Named(store.All, request.Name ?? "")[0], token),
        SnapshotVerb.NoteBackup => NoteBackup(request),
        _ => Offer(request),
    };

    /// <summary>Looks up spec.source.snapshot.</summary>
    public async Task<SourceSnapshot> FindSourceAsync(ReplicatedVolume volume, CancellationToken token)
    {
        string name = volume.Spec.Source.Snapshot!;
        if (name.StartsWith(BackupPrefix, StringComparison.Ordinal))
        {
            return offers.TryGetValue(name, out (SnapshotLocation Location, long At) offer)
                && Stopwatch.GetElapsedTime(offer.At) < OfferLifetime
                ? new(offer.Location)
                : new(null, "The backup is read only while `coloctl local backup restore` runs. Repeat that command.");
        }

        LocalSnapshot? snapshot = store.All.FirstOrDefault(
            s => s.IsUsable && s.Name == name && LoopOf(s).Volume.Latest.Metadata.Namespace == volume.Metadata.Namespace);
        ReplicatedVolumeSnapshot? stored = snapshot is null ? null : LoopOf(snapshot).AsObject(snapshot);
        return SourceRules.Refusal(name, stored, volume)
            ?? (SourceRules.OnNodes(stored!, (await LoopOf(snapshot!).ObserveAsync(token)).Find(snapshot!.Id)) is { } location
                ? new(location)
                : SourceRules.Unreadable(name, status: null));
    }

    private async Task<SnapshotReply> ListAsync(SnapshotRequest request, CancellationToken token)
    {
        IEnumerable<SnapshotLoop> listed = request.Volumes.Count == 0 ? loops : request.Volumes.Select(LoopOf);
        return new() { Listed = [.. (await Task.WhenAll(listed.Select(loop => loop.ListAsync(token)))).SelectMany(own => own)] };
    }

    private async Task<SnapshotReply> CreateAsync(SnapshotRequest request, CancellationToken token)
    {
        SnapshotLoop[] volumes = request.Volumes.Count > 0
            ? [.. request.Volumes.Select(LoopOf)]
            : throw new CommandException(ExitCode.Usage, $"the VM {request.Vm} has no disks");
        IReadOnlyList<LocalSnapshot> reserved =
            Reserve(volumes, request.Name, SnapshotNames.SubjectOf(request.Vm, request.Volumes), request.BackupDirectory);
        Func<Func<Task>, Task<SnapshotOfVm>>? ofVm =
            request.Vm is { } whole ? cut => CutVmAsync(whole, request.Volumes, request.Freeze ?? FreezePolicy.Never, cut, token) : null;
        return new() { Taken = await TakeAsync(reserved, ofVm, "no snapshot was taken", token) };
    }

    private async Task<SnapshotOfVm> CutVmAsync(
        string name, IEnumerable<string> volumes, FreezePolicy policy, Func<Task> cut, CancellationToken token)
    {
        ProtectedVirtualMachine present = Vm().WithPresentDisks();
        if (!present.VolumeNames().ToHashSet(StringComparer.Ordinal).SetEquals(volumes))
        {
            throw new CommandException(ExitCode.Failed, $"no snapshot was taken, because the disks of {name} have just changed. Try again");
        }

        VmDefinition definition = VmDefinition.Of(present, volume => LoopOf(volume).Volume.Latest.Spec);
        string text = definition.Encode();
        if (text.Length > VmDefinition.MaxEncodedLength)
        {
            throw new CommandException(ExitCode.Failed, $"the VM {name} {VmDefinition.TooLarge}");
        }

        (SnapshotConsistency state, string? fault) = await GuestFreeze.CutAsync(agents, Vm, policy, cut, TimeProvider.System, token);
        return fault is not null && policy == FreezePolicy.Required
            ? throw new CommandException(ExitCode.Failed, $"no snapshot was taken, because the guest is not frozen: {fault}")
            : new(name, definition.Spec.AllDisks.Count, text, state, fault);

        ProtectedVirtualMachine Vm() => vms().First(vm => vm.Metadata.Name == name);
    }

    private SnapshotReply Delete(IReadOnlyList<LocalSnapshot> snapshots)
    {
        if (loops.Find(loop => snapshots.Any(s => s.Name == loop.Volume.Latest.Spec.Source.Snapshot) && loop.AwaitsSource) is { } reader)
        {
            throw new CommandException(ExitCode.Failed, $"the volume {reader.Volume.Name} is being restored from this snapshot");
        }

        store.MarkDeleted(snapshots);
        snapshots.Select(LoopOf).ToList().ForEach(loop => loop.Wake());
        return new();
    }

    private async Task<SnapshotReply> LocateAsync(LocalSnapshot snapshot, CancellationToken token) =>
        new() { Locations = (await LoopOf(snapshot).ObserveAsync(token)).Find(snapshot.Id)?.Locations ?? [] };

    private SnapshotReply NoteBackup(SnapshotRequest request)
    {
        store.NoteBackup(request);
        return new();
    }

    private SnapshotReply Offer(SnapshotRequest request)
    {
        offers[request.Name!] = (request.Location!, Stopwatch.GetTimestamp());
        return new();
    }

    /// <summary>Stores the entries before their layers exist, so that the next loop removes what a killed one has left.</summary>
    private LocalSnapshot[] Reserve(SnapshotLoop[] volumes, string? name, string subject, string? backupDirectory)
    {
        string dated = SnapshotNames.Dated(subject, DateTimeOffset.UtcNow);
        IEnumerable<string> names =
            name is null ? Enumerable.Range(2, 100).Select(number => $"{dated}-{number}").Prepend(dated) : [SnapshotNames.Require(name)];
        LocalSnapshot[] reserved = [];
        store.Change(all =>
        {
            HashSet<string?> used = [.. all.Where(s => !s.IsDeleted).SelectMany(s => new[] { s.Name, s.Group ?? s.Name })];
            reserved = names.Select(Entries).FirstOrDefault(entries => !entries.Any(s => used.Contains(s.Name) || used.Contains(s.Group)))
                ?? throw new CommandException(ExitCode.Usage, $"a snapshot '{name ?? dated}' exists already");
            return all.Concat(reserved);
        });
        return reserved;

        LocalSnapshot[] Entries(string chosen) =>
        [
            .. from loop in volumes
               let member = SnapshotNames.OfMember(chosen, loop.Volume.Name, volumes.Length)
               select new LocalSnapshot(member, Guid.NewGuid().ToString("D"), loop.Uid)
               {
                   Group = volumes.Length > 1 ? chosen : null, BackupDirectory = backupDirectory,
               },
        ];
    }

    private async Task<IReadOnlyList<LocalSnapshot>> TakeAsync(
        IReadOnlyList<LocalSnapshot> reserved, Func<Func<Task>, Task<SnapshotOfVm>>? ofVm, string failure, CancellationToken token)
    {
        SnapshotOrder[] orders =
            [.. reserved.Select(s => new SnapshotOrder(LoopOf(s).Reconciler, s.Uid, LoopOf(s).Volume.Latest.Spec.Snapshots))];
        try
        {
            IReadOnlyList<SnapshotIdentity> identities = [];
            SnapshotOfVm? vm = null;
            Func<Func<Task>, Task> around = ofVm is null ? cut => cut() : async cut => vm = await ofVm(cut);
            await RetryAsync(async () => identities = await SnapshotReconciler.TakeAsync(orders, around, token), failure, token);
            LocalSnapshot[] taken = [.. reserved.Zip(identities, (snapshot, identity) => snapshot.TakenAs(identity) with { Vm = vm })];
            store.Change(all => all.Select(known => taken.FirstOrDefault(snapshot => snapshot.Uid == known.Uid) ?? known));
            return taken;
        }
        catch (Exception e) when (e is CommandException or IOException)
        {
            store.MarkDeleted(reserved);
            throw;
        }
        finally
        {
            reserved.Select(LoopOf).ToList().ForEach(loop => loop.Wake());
        }
    }

    private static async Task RetryAsync(Func<Task> call, string failure, CancellationToken token)
    {
        for (long start = Stopwatch.GetTimestamp(); ; await Task.Delay(RetryPause, token))
        {
            try
            {
                await call();
                return;
            }
            catch (SnapshotException e)
            {
                if (e.Reason is SnapshotRefusal.LimitReached or SnapshotRefusal.NoSpace
                    || Stopwatch.GetElapsedTime(start) > RetryTime)
                {
                    throw new CommandException(ExitCode.Failed, $"{failure}: {e.Message}");
                }
            }
        }
    }

    private SnapshotLoop LoopOf(LocalSnapshot snapshot) => loops.Single(loop => loop.Uid == snapshot.VolumeUid);

    private SnapshotLoop LoopOf(string volume) => loops.Find(loop => loop.Volume.Name == volume)
        ?? throw LocalInstallation.Missing("volume", volume, loops.Select(loop => loop.Volume.Name));
}

/// <summary>Describes a volume's snapshots for `status`.</summary>
public sealed record SnapshotSummary(int Count, LocalSnapshot Newest);
