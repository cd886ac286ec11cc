using System.Globalization;
using System.Text.Json.Nodes;
using Colo.Cli.Status;
using Colo.Contracts;

namespace Colo.Cli.Cluster;

/// <param name="Text">Continues a sentence such as "failover of vms/erp".</param>
internal sealed record VmChangeResult(bool IsSuccess, string Text);

/// <summary>A command's change of a VM, and the way to find its result in the status.</summary>
/// <param name="ResultIn">Gets a status that is based on the patched spec. Returns null while the change is in progress.</param>
internal sealed record VmChange(JsonObject MergePatch, Func<VmStatus, VmChangeResult?> ResultIn)
{
    private const string RequestKey = ReplicatedVolume.Group + "/vm-request";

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
    public static VmChange Request(string verb, ProtectedVirtualMachine vm, DateTimeOffset now)
    {
        VmRecord before = vm.Status?.Record ?? new();
        DateTimeOffset time = DateTimeOffset.FromUnixTimeSeconds(now.ToUnixTimeSeconds());
        time = time == before.LastRequest?.Time ? time.AddSeconds(1) : time;
        JsonObject annotations = new() { [RequestKey] = string.Create(CultureInfo.InvariantCulture, $"{verb} {time:s}Z") };
        return new(
            new() { ["metadata"] = new JsonObject { ["annotations"] = annotations } },
            status => status.Record.LastRequest is { } answer && answer.Verb == verb && answer.Time == time
                ? ResultOfFailover(answer, before, status)
                : null);
    }

    private static VmChangeResult? ResultOfFailover(RequestStatus answer, VmRecord before, VmStatus status) => status.Record switch
    {
        _ when answer.Outcome == RequestOutcome.Refused => new(IsSuccess: false, $"was refused: {answer.Message}"),
        { Failover: not null } => null,
        { LastFailover: { } done } when done != before.LastFailover =>
            (done.Reboots && before.Secondary is not null) || done.Node == before.Primary?.Node
                ? new(IsSuccess: false, $"failed: the VM {VmStatusView.Describe(done)}")
                : new(IsSuccess: true, $"is done: the VM {VmStatusView.Describe(done)}"),
        _ => new(IsSuccess: false, $"failed. {status.Message}"),
    };

    private static JsonObject Protection(JsonObject fields) => new() { ["spec"] = new JsonObject { ["protection"] = fields } };
}
