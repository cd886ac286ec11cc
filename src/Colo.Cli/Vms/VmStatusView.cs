using Colo.Cli.Installation;
using Colo.Cli.Output;
using Colo.Contracts;
using static System.FormattableString;

namespace Colo.Cli.Vms;

public static class VmStatusView
{
    private const int LabelWidth = 16;
    private const int ValueColumn = 2 + LabelWidth;
    private const int ValueWidth = 80 - ValueColumn;

    /// <summary>One paragraph for each VM. Each line ends with a line break.</summary>
    /// <param name="wraps">Break lines at 80 columns. The default does so only on a terminal, so that scripts get whole rows.</param>
    public static string Of(IReadOnlyList<ProtectedVirtualMachine> vms, bool? wraps = null) =>
        string.Join('\n', vms.Select(vm => Paragraph(vm, (wraps ?? Terminal.IsTerminal) ? ValueWidth : int.MaxValue)));

    internal static string Describe(VmFailover failover) =>
        $"{(failover.Reboots ? "booted" : "continued")} on {failover.Node}"
        + (failover.Duration is { } took ? Invariant($" after {took.Value.TotalSeconds:0.0} s") : "")
        + $", because {failover.Reason}";

    private static string Paragraph(ProtectedVirtualMachine vm, int width) =>
        Printable.Of($"{vm.Metadata.Namespace}/{vm.Metadata.Name}") + "\n" + string.Concat(
            Rows(vm)
                .Where(row => !string.IsNullOrEmpty(row.Value))
                .Select(row => $"  {row.Label + ":",-LabelWidth}{Wrap(Printable.Of(row.Value!), width)}\n"));

    private static string Wrap(string text, int width)
    {
        List<string> lines = [];
        while (text.Length > width)
        {
            int end = text.LastIndexOf(' ', width) is > 0 and var space ? space : width;
            lines.Add(text[..end]);
            text = text[end..].TrimStart(' ');
        }

        return string.Join("\n" + new string(' ', ValueColumn), lines.Append(text));
    }

    internal static IEnumerable<(string Label, string? Value)> Rows(ProtectedVirtualMachine vm)
    {
        (VmSpec spec, VmStatus status) = (vm.Spec, vm.Status ?? new());
        VmRecord record = status.Record;
        yield return ("State", status.Message.Length > 0 ? status.Message : status.Phase.ToString());
        yield return ("Standby", StandbyNotice.Of(vm.Metadata));
        yield return ("Pending", status.Conditions.FirstOrDefault(c => c.Type == ConditionType.SpecApplied)?.Message);
        yield return ("Mode", spec.Protection.Mode + (spec.Protection.Suspended ? ", suspended" : ""));
        yield return ("Primary", record.Primary is { } primary ? Invariant($"{primary.Node}, term {record.Term}") : null);
        yield return ("Secondary", record.Secondary is { } secondary
            ? $"{secondary.Node}, {(secondary.Stage == InstanceStage.InSync ? "in lockstep" : "starting")}"
            : null);
        yield return ("Checkpoints", status.Checkpoint is { } checkpoint
            ? Invariant($"{checkpoint.Sequence}, last pause {checkpoint.LastPause.Value.TotalMilliseconds:0.0} ms")
            : null);
        yield return ("Migration", status.Migration is { } progress
            ? VmProgress.BarOf(progress)
            : status.Conditions.FirstOrDefault(c => c.Type == ConditionType.Migratable && record.Primary is not null)?.Message);
        yield return ("Apart", status.Conditions.FirstOrDefault(c => c.Type == ConditionType.Apart)?.Message);
        yield return ("Machine", Invariant($"{spec.Cpu.Cores} x {spec.EffectiveCpuModel}, {spec.Memory}"));
        yield return ("Hardware", Invariant($"version {spec.EffectiveHardwareVersion}, {spec.Firmware.ToString().ToUpperInvariant()}")
            + (spec.SecureBoot ? ", Secure Boot" : "") + (spec.Tpm ? ", TPM" : "") + (spec.GuestOS == GuestOS.Windows ? ", Windows" : "")
            + (record.Machine?.Type is { } type ? $", {type}" : ""));
        yield return ("UUID", record.Machine?.Uuid);
        yield return ("Generation ID", record.Machine?.GenerationId);
        yield return ("Disks", string.Join(", ", spec.AllDisks.Concat(spec.SharedCds)
            .Select(disk => $"{disk.Name} ({(disk.Shared == true ? "shared " : "")}volume {vm.VolumeNameOf(disk)})")));

        // The record has the MAC addresses that were derived for the running VM.
        IReadOnlyList<VmNetworkSpec> networks = record is { Primary: not null, Machine: { } machine } ? machine.Networks : spec.Networks;
        yield return ("Networks", string.Join(", ", networks.Select(network =>
            $"{network.Name} ({network.Bridge ?? network.NetworkAttachmentDefinition ?? "pod network"}"
            + $"{(network.Mac is { } mac ? $", {mac}" : "")})")));
        yield return ("Ports", string.Join(", ", networks.SelectMany(n => n.Ports).Select(p => Invariant($"{p.Port}/{p.Protocol}"))));
        yield return ("Addresses", string.Join(", ", status.Addresses ?? []));
        yield return ("Last failover", record.LastFailover is { } failover ? $"{failover.StartTime:u} {Describe(failover)}" : null);
        yield return ("Last migration", record.LastMigration is { } last ? $"{last.StartTime:u} {last.DescribeResult()}" : null);
        yield return ("Last stop", record.LastStop is { } stop && stop.Time != record.PrimaryFailure?.Time
            ? $"{stop.Time:u} {stop.Reason}"
            : null);
        yield return ("Last failure", record.PrimaryFailure is { } failure ? $"{failure.Time:u} {failure.Message}" : null);
        yield return ("Last request", record.LastRequest is { } request
            ? $"{request.Time:u} {request.Verb} {request.Outcome.ToString().ToLowerInvariant()}: {request.Message}"
            : null);
    }
}
