using Colo.Contracts;
using Colo.Control;
using Colo.Simulation.Control;
using Colo.Simulation.Engine;
using Colo.Simulation.World;

namespace Colo.Simulation.Snapshots;

/// <summary>Creates and deletes snapshot objects, and runs their controller in the operator's process.</summary>
internal sealed class SnapshotUser(SimWorld world)
{
    private const int MaxSnapshots = 5;

    private readonly Dice dice = world.NewDice("snapshots");
    private long numbers;
    private int created;

    /// <summary>The objects in the API server.</summary>
    public List<WantedSnapshot> Objects { get; } = [];

    public bool IsCalm { get; set; }

    /// <summary>The snapshot to which the volume should be reverted.</summary>
    public string? RevertTo { get; set; }

    public IEnumerable<string> Recorded => Objects.Where(each => !each.IsDeleted).Select(each => each.Id).OfType<string>();

    public async Task RunControllerAsync(SimProcess process)
    {
        SnapshotReconciler reconciler = new(
            SimWorld.Uid, new SimAgents(process, SimOperator.Node, world),
            world.Mutant.Wrap(new SimRecordStore(process, SimOperator.Node, world.Network, world.Arbiter)), process.Time)
        {
            DrawNumber = () => ++numbers,
        };
        while (!process.IsDead)
        {
            ChangeObjects();
            try
            {
                await (Objects.Find(each => each is { Id: null, IsDeleted: false }) is { } pending
                    ? TakeAsync(reconciler, pending, process)
                    : Task.CompletedTask);
                await (RevertTo is { } id && world.Arbiter.Record is { Fill: null }
                    ? reconciler.BeginRevertAsync(id, checksOnly: false, CancellationToken.None)
                    : Task.CompletedTask);
            }
            catch (SnapshotException e)
            {
                world.Trace.Log($"{process.Name}: {e.Reason}: {e.Message}");
            }

            VolumeSnapshots seen = await reconciler.ReconcileAsync([.. Objects], world.Arbiter.Finalizers, CancellationToken.None);
            if (seen.Bug is { } bug)
            {
                throw bug;
            }

            Objects.RemoveAll(each => !process.IsDead && seen.RemovedOwners.Contains(each.Owner, StringComparer.Ordinal));
            await process.Time.DelayAsync(dice.Between(TimeSpan.FromMilliseconds(200), TimeSpan.FromSeconds(2)));
        }
    }

    private void ChangeObjects()
    {
        if (IsCalm)
        {
            return;
        }

        if (Objects.Count < MaxSnapshots && dice.Chance(0.5))
        {
            Objects.Add(new($"object-{++created}", Id: null));
        }
        else if (Objects.Count > 2 && dice.Chance(0.4) && dice.Below(Objects.Count) is var index)
        {
            world.Trace.Log($"the user deletes {Objects[index]}");
            Objects[index] = Objects[index] with { IsDeleted = true };
        }
    }

    private async Task TakeAsync(SnapshotReconciler reconciler, WantedSnapshot pending, SimProcess process)
    {
        SnapshotWindow window = new(world);
        SnapshotOrder[] others = dice.Chance(0.3) ? [new GroupMember(process, dice, window.NoteOtherMember).Order] : [];
        SnapshotLimits limits = new();
        IReadOnlyList<SnapshotIdentity> taken =
            await SnapshotReconciler.TakeAsync([new(reconciler, pending.Owner, limits), .. others], CancellationToken.None);
        if (!process.IsDead && Objects.IndexOf(pending) is >= 0 and var index)
        {
            world.Trace.Log($"{process.Name}: {pending.Owner} is the snapshot {taken[0].Id}");
            Objects[index] = pending with { Id = world.Mutant.Recorded(taken[0].Id) };
            world.SnapshotChecks.Recorded(Objects[index].Id!, window.Close());
        }
    }
}
