using Colo.Cli.Output;
using Colo.Contracts;
using Colo.Control;
using Spectre.Console;

namespace Colo.Cli.Volumes;

/// <summary>The section of a volume's status about the checksums of its copies.</summary>
internal static class ChecksumsView
{
    /// <summary>Null if no copy has reported.</summary>
    public static Grid? Of(ReplicatedVolumeStatus status)
    {
        Grid grid = new Grid().AddColumn(new GridColumn().NoWrap().PadRight(2)).AddColumn();
        foreach (ReplicaStatus replica in status.Replicas)
        {
            if (replica.Checksums is { } checksums)
            {
                Style style = checksums.DamagedBytes > 0 ? new(Color.Red) : Style.Plain;
                grid.AddRow(SafeText.Of(replica.Node + ":"), SafeText.Of(string.Join('\n', Lines(checksums)), style));
            }
        }

        return grid.Rows.Count > 0 ? grid : null;
    }

    /// <summary>A volume whose reads fail is never shown as healthy.</summary>
    public static Style PhaseStyle(VolumePhase phase, ReplicatedVolumeStatus status) =>
        StatusView.PhaseStyle(DataDamage.FailsReads(status) ? VolumePhase.Faulted : phase);

    private static IEnumerable<string> Lines(ChecksumStatus checksums) =>
    [
        $"{checksums.CoveredPercent} % covered"
        + (checksums.RepairedBlocks > 0 ? $", repaired blocks: {checksums.RepairedBlocks}" : "")
        + (checksums.DamagedBytes > 0 ? $", {new ByteQuantity(checksums.DamagedBytes).ToDisplayString()} damaged" : ""),
        .. (checksums.Damaged ?? []).Select(range => $"  {range.LengthBytes} bytes at offset {range.OffsetBytes}"),
    ];
}
