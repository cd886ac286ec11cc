using Colo.Contracts;
using Colo.Control;

namespace Colo.Cli.Installation.Local;

internal sealed partial class LocalSnapshots
{
    /// <summary>One revert at a time, because each plans the rounds of its volumes.</summary>
    private readonly SemaphoreSlim reverting = new(1);

    public string? AwaitedByRevert(string volumeUid, VolumeFill fill) =>
        store.All.FirstOrDefault(s => s.VolumeUid == volumeUid && s.Id == fill.Revert && s.RevertRound >= fill.Round) is { } own
            ? GroupRevert.Awaited(
            [
                .. from member in store.All
                   where (member.Group, member.Time) == (own.Group, own.Time) && member.RevertRound is not null
                   select new RevertMember(LoopOf(member).Volume.Name, member.RevertRound!.Value, FillOf(member)),
            ])
            : null;

    private async Task<SnapshotReply> RevertAsync(IReadOnlyList<LocalSnapshot> snapshots, CancellationToken token)
    {
        await reverting.WaitAsync(token);
        try
        {
            return await RevertInTurnAsync(snapshots, token);
        }
        finally
        {
            reverting.Release();
        }
    }

    /// <summary>Checks and saves all volumes first. If one refuses after that, the others return to their saved content.</summary>
    private async Task<SnapshotReply> RevertInTurnAsync(IReadOnlyList<LocalSnapshot> snapshots, CancellationToken token)
    {
        SnapshotLoop[] volumes = [.. snapshots.Select(LoopOf)];
        await BeginAsync(checksOnly: true);
        bool[] isReverting = await Task.WhenAll(volumes.Select(loop => loop.Reconciler.IsRevertingAsync(token)));
        SnapshotLoop[] intact = [.. volumes.Where((_, i) => !isReverting[i])];
        IReadOnlyList<LocalSnapshot> safety = intact.Length == 0 ? [] : await TakeAsync(
            Reserve(intact, name: null, "before-revert", backupDirectory: null), ofVm: null,
            "the present content cannot be saved first", token);
        Dictionary<string, long> rounds =
            snapshots.ToDictionary(s => s.VolumeUid, s => (FillOf(s)?.Round ?? 0) + 1, StringComparer.Ordinal);
        Plan(isActive: true);
        try
        {
            await BeginAsync(checksOnly: false);
        }
        catch (CommandException) when (snapshots.Count > 1)
        {
            foreach (LocalSnapshot former in safety)
            {
                await RetryAsync(
                    () => LoopOf(former).Reconciler.UndoRevertAsync(rounds[former.VolumeUid], former.Id!, token),
                    $"the revert of the group has failed, and {LoopOf(former).Volume.Name} waits until you repeat it", token);
            }

            // A volume whose content was not saved stays held.
            Plan(isActive: intact.Length < volumes.Length);
            throw;
        }

        return new(ExitCode.Ok) { Taken = [.. safety, .. snapshots] };

        void Plan(bool isActive) => store.Change(all => all.Select(known => snapshots.Count > 1 && snapshots.Any(s => s.Uid == known.Uid)
            ? known with { RevertRound = isActive ? rounds[known.VolumeUid] : null }
            : known));

        async Task BeginAsync(bool checksOnly)
        {
            foreach ((SnapshotLoop loop, LocalSnapshot snapshot) in volumes.Zip(snapshots))
            {
                string failure = $"{loop.Volume.Name} was not reverted";
                VolumeUse use = UseOf(loop);
                if (use.AgainstRevert is { } reason)
                {
                    throw new CommandException(
                        ExitCode.Failed,
                        use.VmRuns ? $"the VM {use.Vm} uses the volume. Run `coloctl local vm stop` first" : $"{failure}: {reason}");
                }

                await RetryAsync(() => loop.Reconciler.BeginRevertAsync(snapshot.Id!, checksOnly, token), failure, token);
            }
        }
    }

    private VolumeUse UseOf(SnapshotLoop loop)
    {
        string? vm = vms().FirstOrDefault(one => one.Spec.Running && one.VolumeNames().Contains(loop.Volume.Name, StringComparer.Ordinal))
            ?.Metadata.Name;
        SnapshotLoop? clone = loops.Find(other => other.Volume.Source?.Uid == loop.Uid && other.AwaitsSource);
        return new() { Vm = vm, VmRuns = vm is not null, CloneName = clone?.Volume.Name };
    }

    private VolumeFill? FillOf(LocalSnapshot snapshot) => SnapshotLoop.RecordOf(layout, snapshot.VolumeUid).Read()?.Fill;
}
