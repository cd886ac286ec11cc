using Colo.Blocks;
using Colo.Contracts;
using Colo.Nbd.Client;
using Colo.Simulation.Engine;
using Colo.Simulation.World;

namespace Colo.Simulation.Guests;

// A VM that migrates again and again. Its control plane is careless on purpose: it lets both instances try to continue.
internal sealed partial class FrontUsers
{
    private const string OneInstance = "28 a migration leaves the disk to one instance";

    /// <summary>A keeper retries for longer. This covers a failover.</summary>
    private static readonly TimeSpan KeeperPatience = TimeSpan.FromSeconds(10);

    /// <summary>The term since which the VM remembers its writes.</summary>
    private long rememberedTerm;

    private async Task MigrateAgainAndAgainAsync(SimProcess watcher)
    {
        while (wanted is not { IsStopped: true })
        {
            if (wanted?.User is not { HasEnded: false } || wanted.Connection is null)
            {
                await BootAsync(watcher);
            }
            else if (!isCalm && dice.Chance(0.1))
            {
                Place target = NewInstance(dice.Pick([.. world.Machines.Where(machine => machine != wanted.Machine)]));
                await MigrateAsync(watcher, wanted, target);
                places.FindAll(place => place != wanted).ForEach(Remove);
            }

            await watcher.Time.DelayAsync(Step);
        }
    }

    private async Task BootAsync(SimProcess watcher)
    {
        places.FindAll(_ => true).ForEach(Remove);
        Place next = wanted = NewInstance(dice.Pick([.. world.Machines]));

        // A guest uses the primary of its own node without the record, even one that has missed a forced failover.
        rememberedTerm = next.Machine.Agent?.Volume.Spec is { Role: Role.Primary } own ? own.Term : world.Arbiter.Record?.Term ?? 0;
        if ((next.Connection = await TryConnectAsync(watcher, next, "", next.Token)) is { } disk)
        {
            (next.User = new(world, next.Process!, disk, (next.Token, ++users))).Start();
        }
    }

    private async Task MigrateAsync(SimProcess watcher, Place source, Place target)
    {
        long rollbacks = world.Arbiter.Record!.RollbackTerm;
        string incoming = world.Mutant.GuardsIncoming ? "/incoming" : "";
        if ((target.Connection = await TryConnectAsync(watcher, target, incoming, target.Token)) is null)
        {
            return;
        }

        world.Trace.Log($"{source.User} migrates to {target.Machine.Node} with token {target.Token}");
        await ProbeAsync(watcher, target, "reads its disk when it starts");
        await watcher.Time.DelayAsync(dice.Between(Step, PacketDelay));
        Task<bool> paused = source.User!.PauseAsync();
        if (!await WithinPatienceAsync(watcher, paused) || !await paused)
        {
            source.User.Resume();
            return;
        }

        bool isCancelled = dice.Chance(0.3);
        Func<Task<bool>> drop = () => RetryAsync(watcher, source, world.Mutant.DropsTargets ? "/drop" : "", target.Token);
        Func<Task<bool>> handOver = () => RetryAsync(watcher, target, "/handover", target.Token);
        if (!await (isCancelled ? drop() : dice.Chance(0.3) ? handOver() : HandOverBySourceAsync(watcher, source, target)))
        {
            // The keeper gives up, and the VM boots again.
            source.Connection = null;
            return;
        }

        world.Coverage.Count($"case:a migration is {(isCancelled ? "cancelled" : "completed")}");
        await (isCancelled ? ProbeAsync(watcher, target, "uses its disk when it exits") : ResumeOnTargetAsync(watcher, source, target));
        source.User.Resume();

        // A failover that discards writes may forget tokens.
        if (dice.Chance(0.3) && await (isCancelled ? handOver() : drop()) && world.Arbiter.Record.RollbackTerm == rollbacks)
        {
            world.Violated(new(OneInstance, $"the disk has accepted both a drop and a handover of token {target.Token}"));
        }

        await watcher.Time.DelayAsync(2 * world.Profile.GuestPause);
        if (target.User?.Failure == BlockStatus.NotPermitted && world.Arbiter.Record.RollbackTerm == rollbacks)
        {
            world.Violated(new(OneInstance, $"the disk rejects {target.User} after its handover"));
        }
    }

    /// <summary>The target waits first. It continues even if the source never gets its answer.</summary>
    private async Task<bool> HandOverBySourceAsync(SimProcess watcher, Place source, Place target)
    {
        Task<bool> arrival = RetryAsync(watcher, target, "/arrival", target.Token);
        await watcher.Time.DelayAsync(dice.Between(TimeSpan.Zero, Step));
        if (arrival is { IsCompleted: true, Result: true })
        {
            world.Violated(new(OneInstance, $"the target with token {target.Token} has arrived before its source has decided"));
        }

        await RetryAsync(watcher, source, "/handover", target.Token);
        return await arrival;
    }

    private async Task ResumeOnTargetAsync(SimProcess watcher, Place source, Place target)
    {
        wanted = target;
        long rollbacks = world.Arbiter.Record!.RollbackTerm;
        bool reconnects = dice.Chance(0.3);
        if (reconnects)
        {
            world.Coverage.Count("case:the target of a migration reconnects");
            world.Network.Reset(target.Process!);
            target.Connection = await TryConnectAsync(watcher, target, "/incoming", target.Token);
        }

        // The control plane ends a VM whose disk was rolled back while it was not connected.
        if (target.Connection is { } disk && world.Arbiter.Record.RollbackTerm == rollbacks)
        {
            newest = target.User = new(world, target.Process!, disk, (target.Token, ++users));

            // The source can outlive a forced failover on the former primary. The user has accepted the loss of those writes.
            target.User.Start(reconnects || rollbacks > rememberedTerm ? null : source.User);
            rememberedTerm = Math.Max(rememberedTerm, rollbacks);
        }
    }

    private async Task ProbeAsync(SimProcess watcher, Place target, string what)
    {
        Task<BlockStatus> request = dice.Chance(0.5)
            ? target.Connection!.ReadAsync(0, new byte[Medium.SectorBytes]).AsTask()
            : target.Connection!.FlushAsync().AsTask();
        if (await WithinPatienceAsync(watcher, request) && await request == BlockStatus.Ok)
        {
            world.Violated(new(OneInstance, $"the target with token {target.Token} {what}, which fences the source"));
        }
    }

    /// <summary>The keeper opens an export whose handshake is the request.</summary>
    private async Task<bool> RetryAsync(SimProcess watcher, Place place, string export, long token)
    {
        for (TimeSpan limit = world.Engine.Elapsed + KeeperPatience; world.Engine.Elapsed < limit; await watcher.Time.DelayAsync(Step))
        {
            Place keeper = NewInstance(place.Machine);
            bool isDone = await TryConnectAsync(watcher, keeper, export, token) is not null;
            Remove(keeper);
            if (isDone)
            {
                return true;
            }
        }

        return false;
    }

    private async Task<NbdClientDevice?> TryConnectAsync(SimProcess watcher, Place place, string export, long token)
    {
        Task<NbdClientDevice> connecting = ConnectAsync(place.Process!, place.Machine.Node, $"{SimWorld.Uid}{export}@{token}");
        return await WithinPatienceAsync(watcher, connecting) ? await connecting : null;
    }

    /// <summary>Polls, because a task of a killed process never completes.</summary>
    /// <returns>False if the task has failed, or is still running.</returns>
    private async Task<bool> WithinPatienceAsync(SimProcess watcher, Task task)
    {
        for (TimeSpan limit = world.Engine.Elapsed + KeeperPatience; !task.IsCompleted && world.Engine.Elapsed < limit;)
        {
            await watcher.Time.DelayAsync(Step / 10);
        }

        return task.Exception is null && task.IsCompletedSuccessfully;
    }

    private Place NewInstance(Machine machine)
    {
        places.Add(new(machine) { Process = world.NewProcess($"vm-{machine.Node}"), Token = ++fencingTokens });
        return places[^1];
    }

    private void Remove(Place place)
    {
        Stop(place);
        places.Remove(place);
    }
}
