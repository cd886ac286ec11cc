using System.Text.Json.Nodes;
using Colo.Cli.Installation;
using Colo.Cli.Installation.Local;
using Colo.Cli.Output;
using Colo.Contracts;
using Colo.Control;

namespace Colo.Cli.Vms;

/// <param name="Text">Continues a sentence such as "failover of vms/erp".</param>
internal sealed record VmChangeResult(bool IsSuccess, string Text);

/// <summary>A command's change of a VM, and the way to find its result in the status.</summary>
/// <param name="ResultIn">Gets a status that is based on the patched spec. Returns null while the change is in progress.</param>
internal sealed record VmChange(JsonObject MergePatch, Func<VmStatus, VmChangeResult?> ResultIn)
{
    /// <summary>The node may have to pull the VM's image first.</summary>
    private static readonly TimeSpan BootTimeout = TimeSpan.FromMinutes(5);

    /// <summary>How long the command waits without --timeout.</summary>
    public TimeSpan Timeout { get; private init; } = WaitOptions.RequestTimeout;

    /// <summary>The request that the patch makes, if any.</summary>
    public VmRequest? Requested { get; private init; }

    public static VmChange Start() => new(Running(true), ResultOfBoot) { Timeout = BootTimeout };

    /// <summary>The spec of a guest that has powered off is unchanged, so it needs a request.</summary>
    public static VmChange Start(ProtectedVirtualMachine vm, DateTimeOffset now)
    {
        if (vm.Status?.Record.PoweredOff != true)
        {
            return Start();
        }

        VmChange request = Request(VmRequest.Start, vm, now);
        request.MergePatch["spec"] = new JsonObject { ["running"] = true };
        return request with { ResultIn = ResultOfBoot, Timeout = BootTimeout };
    }

    public static VmChange Stop(ProtectedVirtualMachine vm) =>
        new(
            Running(false),
            status => status.Phase == VmPhase.Stopped ? PowerCutIn(status, vm.Status?.Record) ?? new(IsSuccess: true, "is done") : null)
        {
            Timeout = vm.Spec.ShutdownTimeout.Value + WaitOptions.RequestTimeout,
        };

    public static VmChange Restart(ProtectedVirtualMachine vm, DateTimeOffset now) =>
        Request(VmRequest.Restart, vm, now) with { Timeout = vm.Spec.ShutdownTimeout.Value + BootTimeout };

    /// <summary>A later request, such as a cancellation, replaces the answer to this one. The migration's own result stays.</summary>
    public static VmChange Migrate(string verb, ProtectedVirtualMachine vm, DateTimeOffset now, string? node = null)
    {
        (VmChange request, VmRecord before) = (Request(verb, vm, now, node: node), vm.Status?.Record ?? new());
        return verb == VmRequest.CancelMigration ? request : request with
        {
            Timeout = BootTimeout + vm.Spec.CopyTimeout,
            ResultIn = status => request.ResultIn(status) ?? (before.Migration is null ? ResultOfMigration(before, status) : null),
        };
    }

    /// <summary>In mode Restart, the guest shuts down and boots.</summary>
    /// <param name="acceptsReboot">True if a failover that has cost the guest its memory, or stayed on its node, counts as done.</param>
    public static VmChange FailOver(string verb, ProtectedVirtualMachine vm, DateTimeOffset now, bool acceptsReboot) =>
        Request(verb, vm, now, acceptsReboot) with { Timeout = 2 * WaitOptions.RequestTimeout };

    public static VmChange Protect() => new(
        Protection(new() { ["mode"] = nameof(ProtectionMode.Lockstep), ["suspended"] = false }),
        status => status.Phase switch
        {
            VmPhase.Protected => new(IsSuccess: true, $"is done. {status.Message}"),
            VmPhase.Stopped => new(IsSuccess: true, "takes effect when the VM runs"),
            _ => null,
        });

    public static VmChange Suspend() => new(
        Protection(new() { ["suspended"] = true }),
        status => status.Record.Secondary is null ? new(IsSuccess: true, $"is done. {status.Message}") : null);

    /// <summary>The time identifies the request, so it must differ from that of the last one.</summary>
    public static VmChange Request(
        string verb, ProtectedVirtualMachine vm, DateTimeOffset now, bool acceptsReboot = false, string? node = null)
    {
        VmRecord before = vm.Status?.Record ?? new();
        DateTimeOffset time = DateTimeOffset.FromUnixTimeSeconds(now.ToUnixTimeSeconds());
        time = time == before.LastRequest?.Time ? time.AddSeconds(1) : time;
        return new(
            VmRequestAnnotation.PatchOf(new(verb, time) { Node = node }),
            status => status.Record.LastRequest switch
            {
                var answer when answer?.Verb != verb || answer.Time != time => null,
                { Outcome: RequestOutcome.Refused } answer => new(IsSuccess: false, $"was refused: {answer.Message}"),
                _ => verb switch
                {
                    VmRequest.Restart => ResultOfRestart(before, status),
                    VmRequest.Migrate or VmRequest.Upgrade => ResultOfMigration(before, status),
                    VmRequest.CancelMigration when status.Record.Migration is not null => null,
                    VmRequest.CancelMigration => status.Record.LastMigration is { Failure: null } done
                        ? new(IsSuccess: false, $"came too late: the VM has {done.DescribeResult()}")
                        : ResultOfBoot(status),
                    _ => ResultOfFailover(before, status, acceptsReboot),
                },
            })
        {
            Requested = new(verb, time),
        };
    }

    /// <summary>A guest that is shutting down is still Ready.</summary>
    private static VmChangeResult? ResultOfBoot(VmStatus status) =>
        status.Record is { Primary: { } primary, ShutdownTime: null }
        && status.Conditions.Any(condition => condition is { Type: ConditionType.Ready, Status: "True" })
            ? new(IsSuccess: true, $"is done: the VM runs on {primary.Node}")
            : null;

    private static VmChangeResult? ResultOfRestart(VmRecord before, VmStatus status) =>
        status.Phase == VmPhase.Stopped ? new(IsSuccess: false, "failed: the VM was stopped meanwhile")
        : status.Record.Term > before.Term && ResultOfBoot(status) is { } booted
            ? (booted.IsSuccess ? PowerCutIn(status, before) : null) ?? booted
        : null;

    private static VmChangeResult? PowerCutIn(VmStatus status, VmRecord? before) =>
        status.Record.LastStop is { IsForced: true } stop && stop != before?.LastStop
            ? new(IsSuccess: true, $"has ended, but {stop.Reason}")
            : null;

    private static VmChangeResult? ResultOfMigration(VmRecord before, VmStatus status) =>
        status.Record.LastMigration is not { } last || last.StartTime == before.LastMigration?.StartTime ? null
        : last.Failure is { } failure ? new(IsSuccess: false, $"failed: {failure}")
        : new(IsSuccess: true, $"is done: the VM has {last.DescribeResult()}");

    private static VmChangeResult? ResultOfFailover(VmRecord before, VmStatus status, bool acceptsReboot) => status.Record switch
    {
        { Failover: not null } => null,
        { LastFailover: { } done } when done != before.LastFailover =>
            !acceptsReboot && ((done.Reboots && before.Secondary is not null) || done.Node == before.Primary?.Node)
                ? new(IsSuccess: false, $"failed: the VM {VmStatusView.Describe(done)}")
                : new(IsSuccess: true, $"is done: the VM {VmStatusView.Describe(done)}"),
        _ => new(IsSuccess: false, $"failed. {status.Message}"),
    };

    private static JsonObject Running(bool runs) => new() { ["spec"] = new JsonObject { ["running"] = runs } };

    private static JsonObject Protection(JsonObject fields) => new() { ["spec"] = new JsonObject { ["protection"] = fields } };
}
