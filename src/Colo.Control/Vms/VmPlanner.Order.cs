using Colo.Contracts;

namespace Colo.Control;

// The order of starts and stops among the VMs of one namespace, and the shutdown of the site.
public static partial class VmPlanner
{
    /// <summary>The most VMs that a message names.</summary>
    private const int MaxNamedVms = 3;

    /// <summary>VMs with a later start order may boot.</summary>
    public static bool IsUp(VmInput input) =>
        input is { Record: { Primary: { } primary, ShutdownTime: null }, Primary: { Answers: true, Report: { } report } }
        && input.Primary.Hosted?.State == HostedState.Present
        && report.State is not (VmState.Idle or VmState.Starting or VmState.PoweredOff or VmState.Failed)
        && (report.Addresses.Count > 0 || input.Now - BootTime(input, primary) >= input.Spec.StartTimeout.Value);

    /// <summary>Ends the guest's time with that of the site. A guest whose shutdown begins after that keeps its own time.</summary>
    public static VmSpec WithinDeadline(VmSpec spec, VmRecord record, SiteStop? site) =>
        site?.PowerOffTime - record.ShutdownTime is { Ticks: > 0 } left && left < spec.ShutdownTimeout.Value
            ? spec with { ShutdownTimeout = Duration.FromSeconds(Math.Ceiling(left.TotalSeconds)) }
            : spec;

    /// <summary>Each earlier VM is awaited for its own timeout and those before it. So no VM waits for ever.</summary>
    /// <remarks>After a failover, the VM waits in its pod. Otherwise the pods of the lost node could take its room meanwhile.</remarks>
    private static VmPlan? AwaitEarlierVms(VmInput input)
    {
        bool isAboutToBoot = input.Record.Primary is null
            ? Boot(input)?.Next is { Primary: not null, Failover: null }
            : input is { Record.Failover.Reboots: true, Primary.Report: null or { State: VmState.Idle } };
        if (!isAboutToBoot)
        {
            return null;
        }

        TimeSpan limit = TimeSpan.Zero;
        List<string> awaited = [];
        foreach (IGrouping<int, VmNeighbour> group in
            input.Neighbours().Where(vm => RankOf(vm.Spec) < RankOf(input.Spec)).GroupBy(vm => RankOf(vm.Spec)).OrderBy(group => group.Key))
        {
            limit += group.Max(vm => vm.Spec.StartTimeout.Value);
            awaited.AddRange(group.Where(vm => input.WaitedForVms < limit && !vm.IsUp).Select(vm => vm.Name).Order(StringComparer.Ordinal));
        }

        return awaited.Count == 0
            ? null
            : new(VmPhase.Pending, new(
                VmStatusReason.WaitingForVm,
                $"Not running: waits for {Names(awaited)} to start (spec.startOrder), for at most {new Duration(limit)}"));
    }

    private static VmPlan? StopWithSite(VmInput input)
    {
        VmRecord record = input.Record;
        if (input is not { Site: { } site, WantsToRun: true } || record.ShutdownTime is not null)
        {
            return null;
        }

        if (record.Primary is not { } primary)
        {
            return record is { Secondary: null, Failover: null }
                ? new(VmPhase.Stopped, new(VmStatusReason.SiteShutDown, "Stopped: the site is shut down. The VM boots when it starts"))
                : Change(record with { Secondary = null, Failover = null });
        }

        if (input.Now >= site.EndTime)
        {
            return null;
        }

        if (primary.Stage == InstanceStage.Launching || input.Primary is { Answers: true, State: VmState.Idle })
        {
            return Change(record with { Primary = null, Secondary = null });
        }

        VmNeighbour[] others = [.. input.Neighbours()];
        string[] later =
            [.. others.Where(vm => vm.Runs && RankOf(vm.Spec) > RankOf(input.Spec)).Select(vm => vm.Name).Order(StringComparer.Ordinal)];
        return later.Length > 0 && input.Now < LatestShutdown(input.Spec, others, site)
            ? new(VmPhase.Stopping, new(VmStatusReason.WaitingForVm, $"The site shuts down. The VM waits for {Names(later)} to stop"))
            : Change(
                record with { ShutdownTime = input.Now, Secondary = null },
                new(VmEventReason.ShuttingDown, "The guest is requested to shut down, because the site shuts down"));
    }

    /// <summary>
    /// Reserves an equal share of the time for this VM's group and each that stops after it, or their shutdown timeout if that is less.
    /// A slow guest is not powered off at the end of its share. The next group only stops waiting for it.
    /// </summary>
    private static DateTimeOffset LatestShutdown(VmSpec own, IEnumerable<VmNeighbour> others, SiteStop site)
    {
        IGrouping<int, VmSpec>[] groups = [.. others.Select(vm => vm.Spec).Append(own).GroupBy(RankOf)];
        long shareTicks = (site.PowerOffTime - site.StartTime).Ticks / groups.Length;
        return site.PowerOffTime - TimeSpan.FromTicks(groups.Where(group => group.Key <= RankOf(own))
            .Sum(group => Math.Min(shareTicks, group.Max(spec => spec.ShutdownTimeout.Value.Ticks))));
    }

    private static DateTimeOffset BootTime(VmInput input, VmInstance primary) =>
        input.Record.LastFailover is { Reboots: true, Duration.Value: var taken } last && last.StartTime + taken > primary.CreationTime
            ? last.StartTime + taken
            : primary.CreationTime;

    private static int RankOf(VmSpec spec) => spec.StartOrder ?? int.MaxValue;

    private static string Names(IReadOnlyCollection<string> vms) =>
        string.Join(", ", vms.Take(MaxNamedVms)) + (vms.Count > MaxNamedVms ? $" and {vms.Count - MaxNamedVms} more" : "");
}
