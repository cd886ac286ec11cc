using Colo.Contracts;
using static System.FormattableString;

namespace Colo.Cli.Status;

public static class VmStatusView
{
    private const int LabelWidth = 16;

    /// <summary>One paragraph for each VM. Each line ends with a line break.</summary>
    public static string Of(IReadOnlyList<ProtectedVirtualMachine> vms) => string.Join('\n', vms.Select(Paragraph));

    internal static string Describe(VmFailover failover) =>
        $"{(failover.Reboots ? "booted" : "continued")} on {failover.Node}"
        + (failover.Duration is { } took ? Invariant($" after {took.Value.TotalSeconds:0.0} s") : "")
        + $", because {failover.Reason}";

    private static string Paragraph(ProtectedVirtualMachine vm) =>
        Printable.Of($"{vm.Metadata.Namespace}/{vm.Metadata.Name}") + "\n" + string.Concat(
            Rows(vm)
                .Where(row => !string.IsNullOrEmpty(row.Value))
                .Select(row => $"  {row.Label + ":",-LabelWidth}{Printable.Of(row.Value!)}\n"));

    private static IEnumerable<(string Label, string? Value)> Rows(ProtectedVirtualMachine vm)
    {
        (VmSpec spec, VmStatus status) = (vm.Spec, vm.Status ?? new());
        VmRecord record = status.Record;
        yield return ("State", status.Message.Length > 0 ? status.Message : status.Phase.ToString());
        yield return ("Mode", spec.Protection.Mode + (spec.Protection.Suspended ? ", suspended" : ""));
        yield return ("Primary", record.Primary is { } primary ? Invariant($"{primary.Node}, term {record.Term}") : null);
        yield return ("Secondary", record.Secondary is { } secondary
            ? $"{secondary.Node}, {(secondary.Stage == InstanceStage.InSync ? "in lockstep" : "starting")}"
            : null);
        yield return ("Checkpoints", status.Checkpoint is { } checkpoint
            ? Invariant($"{checkpoint.Sequence}, last pause {checkpoint.LastPause.Value.TotalMilliseconds:0.0} ms")
            : null);
        yield return ("Machine", Invariant($"{spec.Cpu.Cores} x {spec.EffectiveCpuModel}, {spec.Memory}"));
        yield return ("Disks", string.Join(", ", spec.Disks.Select(disk => $"{disk.Name} (volume {vm.VolumeNameOf(disk)})")));

        // The record has the MAC addresses that were derived for the running VM.
        IReadOnlyList<VmNetworkSpec> networks = record is { Primary: not null, Machine: { } machine } ? machine.Networks : spec.Networks;
        yield return ("Networks", string.Join(", ", networks.Select(network =>
            $"{network.Name} ({network.Bridge ?? network.NetworkAttachmentDefinition ?? "pod network"}"
            + $"{(network.Mac is { } mac ? $", {mac}" : "")})")));
        yield return ("Ports", string.Join(", ", networks.SelectMany(n => n.Ports).Select(p => Invariant($"{p.Port}/{p.Protocol}"))));
        yield return ("Last failover", record.LastFailover is { } failover ? $"{failover.StartTime:u} {Describe(failover)}" : null);
        yield return ("Last failure", record.PrimaryFailure is { } failure ? $"{failure.Time:u} {failure.Message}" : null);
        yield return ("Last request", record.LastRequest is { } request
            ? $"{request.Time:u} {request.Verb} {request.Outcome.ToString().ToLowerInvariant()}: {request.Message}"
            : null);
    }
}
