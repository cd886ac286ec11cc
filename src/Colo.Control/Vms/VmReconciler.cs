using Colo.Blocks;
using Colo.Contracts;
using Wire = Google.Protobuf.WellKnownTypes;

namespace Colo.Control;

/// <summary>Reconciles one VM: observe, plan, store the record, then act on the stored record. Calls must not overlap.</summary>
/// <param name="changed">Called on any thread when a keeper has news. The caller should reconcile again.</param>
public sealed class VmReconciler(IAgents agents, TimeProvider time, Action changed) : IAsyncDisposable
{
    /// <summary>Timeouts are running.</summary>
    private static readonly TimeSpan BusyRecheck = TimeSpan.FromMilliseconds(200);
    private static readonly TimeSpan IdleRecheck = TimeSpan.FromSeconds(2);

    /// <summary>A longer gap between two reconciles shows that this process was paused.</summary>
    private static readonly TimeSpan LongestGap = TimeSpan.FromSeconds(15);

    /// <summary>A failover repeats a refused switchover soon. Otherwise the volume may have a reason to move away again.</summary>
    private static readonly TimeSpan UrgentSwitchoverGap = TimeSpan.FromSeconds(2);
    private static readonly TimeSpan SwitchoverGap = TimeSpan.FromSeconds(30);

    /// <summary>The ordinary pause of a migration does not end the condition Ready.</summary>
    private static readonly TimeSpan BriefPause = TimeSpan.FromSeconds(1);

    /// <summary>A failover needs four changes in a row. The rest of a longer series waits for the next reconcile.</summary>
    private const int MaxChanges = 8;

    private readonly SeedDelivery seed = new(time);
    private readonly ConsoleDelivery console = new();
    private readonly Dictionary<long, KeeperLink> links = [];
    private readonly Dictionary<string, (string Node, long At)> switchovers = new(StringComparer.Ordinal);

    /// <summary>The token of the primary if <see cref="ObservedInstance.HadRemoteDisks"/> is true for it.</summary>
    private long withRemoteDisks;
    private long? cutOffSince;
    private long? waitsForVmsSince;
    private long? keptFromMigratingSince;
    private (long First, long Latest) reconciles = (time.GetTimestamp(), time.GetTimestamp());

    /// <summary>The namespace of the VM and its disks. Null for `coloctl local`, whose disks may have any.</summary>
    public string? Namespace { get; init; }

    /// <returns>The status to publish. Its record is already stored.</returns>
    /// <exception cref="IOException">The record could not be stored.</exception>
    public async Task<VmOutcome> ReconcileAsync(ProtectedVirtualMachine vm, VmRequest? request, IVmHost host, CancellationToken token)
    {
        try
        {
            return await PlanAndActAsync(vm, request, host, token);
        }
        catch (InvariantException bug)
        {
            // Nothing was stored or sent. The keepers keep their last orders.
            VmStatus status = (vm.Status ?? new()) with { Reason = VolumeEvent.AssertionFailed, Message = bug.Message };
            return new(status, [new(VolumeEvent.AssertionFailed, bug.Message, IsWarning: true)], IdleRecheck);
        }
    }

    public async ValueTask DisposeAsync()
    {
        foreach (KeeperLink link in links.Values)
        {
            await link.DisposeAsync();
        }

        links.Clear();
    }

    private async Task<VmOutcome> PlanAndActAsync(ProtectedVirtualMachine vm, VmRequest? request, IVmHost host, CancellationToken token)
    {
        long now = time.GetTimestamp();
        reconciles = (time.GetElapsedTime(reconciles.Latest, now) > LongestGap ? now : reconciles.First, now);
        VmStatus status = vm.Status ?? new();
        VmInput input = await seed.PrepareAsync(vm.Metadata.Name, Observe(vm, status.Record, request, host), host, token);
        VmPlan plan = VmPlanner.Plan(input);
        cutOffSince = VmPlanner.IsCutOffFromDisks(input) ? cutOffSince ?? time.GetTimestamp() : null;
        keptFromMigratingSince = VmPlanner.IsKeptFromMigrating(input) ? keptFromMigratingSince ?? now : null;
        List<VolumeEvent> events = [];
        for (int i = 0; i < MaxChanges && plan.Next is { } next; i++)
        {
            VmRecordRules.Check(input, next);
            events.AddRange(plan.Event is { } happened ? [happened] : []);
            input = await seed.PrepareAsync(vm.Metadata.Name, Observe(vm, next, request, host), host, token);
            plan = VmPlanner.Plan(input);
        }

        if (input is { Primary.Answers: true, Record.Primary: { } primary })
        {
            withRemoteDisks = input.Disks.Any(disk => disk.Primary == primary.Node) ? 0 : primary.Token;
        }

        waitsForVmsSince = plan is { Phase: VmPhase.Pending, Reason.Name: VmStatusReason.WaitingForVm } ? waitsForVmsSince ?? now
            : input.Record is { Primary: not null, Failover: null } || plan.Phase == VmPhase.Stopped ? null
            : waitsForVmsSince;
        VmGoal goal = VmPlanner.PrimaryGoal(input);
        VmRecordRules.CheckGoal(input.Record, goal);
        bool hasNewRecord = input.Record.Revision != status.Record.Revision;
        status = plan.Next is null ? StatusOf(vm, input, plan) : status with { Record = input.Record };
        if (hasNewRecord)
        {
            await host.StoreRecordAsync(status, token);
        }

        input.Group?.Publish(VmPlanner.MemberOf(input, plan));
        await SendOrdersAsync(input, goal, vm.Metadata.Namespace);
        bool isSteady = plan is { Next: null, Phase: VmPhase.Protected or VmPhase.Stopped } or { Reason.Name: VmStatusReason.NoRoom }
            && input.Record is { Migration: null, Plug: null };
        try
        {
            await LaunchAndRemoveAsync(input, host, token);
            await RequestSwitchoversAsync(plan, host, token);
        }
        catch (IOException e)
        {
            events.Add(new(VmEventReason.ActionFailed, e.Message, IsWarning: true));
            return new(status, events, IdleRecheck);
        }

        return new(status, events, isSteady || plan.Phase == VmPhase.Pending ? IdleRecheck : BusyRecheck)
        {
            WaitOfDrain = MigrationStatus.WaitOfDrain(input),
            UpToken = VmPlanner.IsUp(input) ? input.Record.Primary!.Token : null,
        };
    }

    private VmInput Observe(ProtectedVirtualMachine vm, VmRecord record, VmRequest? request, IVmHost host)
    {
        IReadOnlyList<HostedInstance> hosted = host.Instances();
        ObservedDisk[] wanted =
            [.. vm.VolumeNames().Select(name => ObservedDisk.Of(name, host.FindVolume(name), host.OtherUserOf(name), vm.Metadata))];
        ObservedDisk[] cds =
        [
            .. from cd in vm.Spec.SharedCds
               let name = vm.VolumeNameOf(cd)
               select ObservedDisk.OfSharedCd(cd, name, host.FindVolume(name), vm.Metadata),
        ];
        bool runs = record.PresentMachine is not null;
        VmReason? revert = vm.Metadata.Annotations?.GetValueOrDefault(ProtectedVirtualMachine.RevertAnnotation) is { } snapshot
            ? new(
                VmStatusReason.Reverting,
                $"it is being reverted. Run `vm revert {Printable.Of(snapshot, 63)}` to complete that, or name another snapshot")
            : null;
        IEnumerable<ObservedDisk> disks = !runs
            ? wanted
            : record.Machine!.OwnDisks.Select(disk => ObservedDisk.Of(
                disk.Volume, host.FindVolume(disk.Volume) is { } found && found.DataUid == disk.Uid ? found : null, otherUser: null,
                vm.Metadata));
        return new(vm.Metadata.Uid!, VmPlanner.WithinDeadline(vm.Spec, record, host.Site), record, [.. disks], time.GetUtcNow())
        {
            WantedDisks = runs ? wanted : null,
            SharedCds = cds,
            Primary = console.Note(Seen(record.Primary)),
            Secondary = Seen(record.Partner),
            Request = request,
            IsDeleted = vm.Metadata.DeletionTimestamp is not null,
            Standby = StandbyHold.Of(vm.Metadata),
            Image = host.Image,
            MacSeed = vm.MacSeed,
            Site = host.Site,
            Neighbours = host.Neighbours,
            WaitedForVms = waitsForVmsSince is { } waiting ? time.GetElapsedTime(waiting) : TimeSpan.Zero,
            Obstacle = revert ?? host.ObstacleTo(vm.Spec)
                ?? wanted.Where(disk => disks.All(used => used.Volume != disk.Volume)).Concat(cds)
                    .FirstOrDefault(disk => disk.Obstacle is not null)?.Obstacle,
            ObstacleToReboot = revert ?? (runs ? host.ObstacleTo(record.Machine!) : null),
            AcceptsVms = host.AcceptsVms,
            Room = host.RoomFor(vm with { Status = new() { Record = record } }),
            TryReserveMigration = () => host.TryReserveMigration(record.Primary!.Node),
            KeptFromMigratingFor = keptFromMigratingSince is { } kept ? time.GetElapsedTime(kept) : TimeSpan.Zero,
            IsShuttingDown = host.IsShuttingDown,
            Group = host.Group,
            IsDrainAllowed = record.Primary is { } primary && host.IsDrainAllowed(primary.Node),
            ReconciledFor = time.GetElapsedTime(reconciles.First, reconciles.Latest),
            CutOffFor = cutOffSince is { } since ? time.GetElapsedTime(since) : TimeSpan.Zero,
        };

        ObservedInstance Seen(VmInstance? instance) => instance is null ? new()
            : (links.GetValueOrDefault(instance.Token)?.Observe() ?? new()) with
            {
                Hosted = hosted.FirstOrDefault(h => h.Token == instance.Token),
                HadRemoteDisks = instance.Token == withRemoteDisks,
            };
    }

    private async Task SendOrdersAsync(VmInput input, VmGoal goal, string space)
    {
        VmRecord record = input.Record;
        Send(record.Primary, goal, goal switch
        {
            VmGoal.Protect => input.Secondary.Report?.Endpoint ?? new(),
            VmGoal.Migrate => VmPlanner.EndpointOfTarget(input),
            _ => null,
        });
        Send(record.Partner, record.Secondary is null ? VmGoal.Receive : VmGoal.Follow, secondary: null);
        foreach (long token in links.Keys.Where(token => token != record.Primary?.Token && token != record.Partner?.Token).ToList())
        {
            await links[token].DisposeAsync();
            links.Remove(token);
        }

        void Send(VmInstance? instance, VmGoal goal, VmEndpoint? secondary)
        {
            if (instance is null)
            {
                return;
            }

            VmOrder order = new()
            {
                VmUid = input.Uid,
                Token = instance.Token,
                Revision = record.Revision,
                Goal = goal,
                Disks = { record.Machine!.OwnDisks.Select(disk => disk.Uid) },
                DiskBytes = { input.Disks.Select(disk => input.StalledDisk is null ? disk.SizeBytes : 0) },
                Secondary = secondary is null ? null
                    : new(secondary) { Token = record.Migration?.Failure is null ? record.Partner!.Token : 0 },
                IsStale = goal == VmGoal.Migrate && input.Secondary.SilentFor > TimeSpan.Zero,
                CheckpointInterval = Wire.Duration.FromTimeSpan(input.Spec.Protection.CheckpointInterval),
                HeartbeatTimeout = Wire.Duration.FromTimeSpan(input.Spec.Protection.HeartbeatTimeout),
                ComparePackets = input.Spec.Protection.ComparePackets,
                MaxBytesPerSecond = input.Spec.Migration.MaxBytesPerSecond,
                CopyTimeout = Wire.Duration.FromTimeSpan(input.Spec.CopyTimeout),
                MaxPause = input.Spec.Migration.MaxPause is { } pause ? Wire.Duration.FromTimeSpan(pause) : null,
                UsesMultus = record.Machine.Networks.Any(network => network.NetworkAttachmentDefinition is not null),

                MayOmitDescription = true,
                HangTimeout = input.StalledDisk is null ? Wire.Duration.FromTimeSpan(input.Spec.HangTimeout) : null,
            };
            seed.AddTo(order, input);
            console.AddTo(order, input);
            AddDevicesTo(order, record, space);
            IAgents ofDisks = Namespace is null
                ? agents
                : new VolumeAgents(agents, [.. record.Machine.OwnDisks.Select(disk => new VolumeId(Namespace, disk.Volume, disk.Uid))]);
            if (links.TryGetValue(instance.Token, out KeeperLink? link))
            {
                link.Send(order, ofDisks);
            }
            else
            {
                links[instance.Token] = new(ofDisks, instance.Node, order, time, changed);
            }
        }
    }

    /// <summary>An order with a seed has no room for the devices. Its instance has not started, and has got them as an argument.</summary>
    private static void AddDevicesTo(VmOrder order, VmRecord record, string space)
    {
        if (record.Machine is { Profile.KeepsSlots: true } machine)
        {
            order.DiskSockets.Add(machine.OwnDisks.Select(machine.SocketOf));
            order.DiskTokens.Add(machine.OwnDisks.Select(disk => disk.TokenFor(order.Token)));
            order.SharedCds.Add(machine.Disks.Where(disk => disk.Shared == true)
                .ToDictionary(machine.SocketOf, cd => new VolumeId(space, cd.Volume, cd.Uid).ToString()));
            order.Devices = order.Seed.IsEmpty ? VolumeDocument.ToJson(VmDevices.Of(machine)) : "";
            order.Plug = record.Plug is null ? "" : VolumeDocument.ToJson(record.Plug);
        }
    }

    private static async Task LaunchAndRemoveAsync(VmInput input, IVmHost host, CancellationToken token)
    {
        VmRecord record = input.Record;

        // A higher token belongs to a record that is newer than this one.
        foreach (HostedInstance former in host.Instances()
            .Where(h => h.Token <= record.LastToken && h.Token != record.Primary?.Token && h.Token != record.Partner?.Token))
        {
            await host.RemoveAsync(former.Token, token);
        }

        if (record.Primary is { Stage: InstanceStage.Launching } primary && input.Primary.Hosted is null)
        {
            await host.LaunchAsync(primary, record.Machine!, isSecondary: false, token);
        }

        if (record.Secondary is { Stage: InstanceStage.Launching } secondary && input.Secondary.Hosted is null)
        {
            await host.LaunchAsync(secondary, record.Machine!, isSecondary: true, token);
        }

        if (record.Migration is { Target: { Stage: InstanceStage.Launching } target } migration && input.Secondary.Hosted is null)
        {
            await host.LaunchAsync(target, record.Machine! with { Image = migration.Image }, isSecondary: false, token);
        }
    }

    private async Task RequestSwitchoversAsync(VmPlan plan, IVmHost host, CancellationToken token)
    {
        TimeSpan gap = plan.Phase == VmPhase.FailingOver ? UrgentSwitchoverGap : SwitchoverGap;
        foreach (ObservedDisk disk in plan.Switchovers)
        {
            if (!switchovers.TryGetValue(disk.Volume, out (string Node, long At) last)
                || last.Node != plan.SwitchoverNode || time.GetElapsedTime(last.At) >= gap)
            {
                await host.RequestSwitchoverAsync(disk.Volume, plan.SwitchoverNode, token);
                switchovers[disk.Volume] = (plan.SwitchoverNode, time.GetTimestamp());
            }
        }
    }

    private static VmStatus StatusOf(ProtectedVirtualMachine vm, VmInput input, VmPlan plan)
    {
        VmReason? trouble = GuestStatus.TroubleOf(input, plan);
        bool isReady = trouble is null && input is { StalledDisk: null, Primary: { Answers: true, Report: { Message.Length: 0 } report } }
            && (report.State is VmState.Running or VmState.Copying or VmState.Protected or VmState.Migrating
                || (report.State == VmState.Migrated && report.Migration?.Waiting?.ToTimeSpan() < BriefPause));
        (bool isMigratable, VmReason ofMigration) = MigrationStatus.AbilityOf(input);
        return new()
        {
            Phase = plan.Phase,
            Reason = (trouble ?? plan.Reason).Name,
            Message = (trouble is null ? "" : $"{trouble.Message}. ")
                + plan.Reason.Message + MigrationStatus.Note(input) + VmHardware.EmulationNote(input) + VmPlanner.ClockNote(input),
            Record = input.Record,
            Checkpoint = input.Record.Secondary is not null
                && input.Primary.Report is { State: VmState.Protected, LastPause: { } pause } seen
                ? new() { Sequence = seen.Checkpoints, LastPause = new(pause.ToTimeSpan()) }
                : null,
            Migration = MigrationStatus.ProgressOf(input),
            HoldsNode = VmPlanner.HoldsNode(input) ? true : null,
            Addresses = input.Primary.Report?.Addresses is [_, ..] addresses ? [.. addresses]
                : input.Primary.Report is { HasAskedGuest: true } || (input.Record.Primary ?? input.Record.Secondary) is null ? null
                : vm.Status?.Addresses,
            Conditions =
            [
                Condition(ConditionType.Ready, isReady,
                    isReady ? new(VmStatusReason.Running, $"Runs on {input.Record.Primary!.Node}") : trouble ?? plan.Reason),
                Condition(ConditionType.Protected, plan.Phase == VmPhase.Protected, plan.Reason),
                Condition(ConditionType.Migratable, isMigratable, ofMigration),
                .. input.Group is not null && VmPlanner.ApartnessOf(input) is var (isApart, ofGroup)
                    ? [Condition(ConditionType.Apart, isApart, ofGroup)]
                    : Array.Empty<VolumeCondition>(),
                .. input.Obstacle is { } obstacle ? [Condition(ConditionType.Bootable, false, obstacle)] : Array.Empty<VolumeCondition>(),
                .. PendingChanges.Describe(input) is { } pending
                    ? [Condition(ConditionType.SpecApplied, false, pending)]
                    : Array.Empty<VolumeCondition>(),
            ],
            ObservedGeneration = vm.Metadata.Generation,
        };

        VolumeCondition Condition(string type, bool holds, VmReason reason) => new()
        {
            Type = type,
            Status = holds ? "True" : "False",
            Reason = reason.Name,
            Message = reason.Message,
            LastTransitionTime =
                vm.Status?.Conditions.FirstOrDefault(c => c.Type == type && (c.Status == "True") == holds)?.LastTransitionTime ?? input.Now,
            ObservedGeneration = vm.Metadata.Generation,
        };
    }
}

/// <param name="Recheck">The next reconcile is due after this time, or when a keeper, a pod or a volume has changed.</param>
public sealed record VmOutcome(VmStatus Status, IReadOnlyList<VolumeEvent> Events, TimeSpan Recheck)
{
    /// <summary>The VM's activity while a drain or an evacuation waits for it, or null.</summary>
    public string? WaitOfDrain { get; init; }

    /// <summary>The token of the primary if <see cref="VmPlanner.IsUp"/> is true.</summary>
    public long? UpToken { get; init; }
}
