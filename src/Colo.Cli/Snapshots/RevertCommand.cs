using System.CommandLine;
using Colo.Cli.Installation;
using Colo.Cli.Output;
using Colo.Contracts;

namespace Colo.Cli.Snapshots;

internal static class RevertCommand
{
    public static Command Create(Mode mode)
    {
        Command command = new("revert", "Return a volume without users to a snapshot. A new snapshot keeps its present content")
        {
            SnapshotOptions.Snapshot,
        };
        return mode.Request(command, async (installation, parsed, token) =>
        {
            IReadOnlyList<SnapshotRow> rows = await installation.Snapshots.NamedAsync(parsed.GetValue(SnapshotOptions.Snapshot)!, token);
            await RevertAsync(installation, rows, _ => { }, parsed.GivenTimeout(), token);
            return ExitCode.Ok;
        });
    }

    /// <inheritdoc cref="ISnapshots.RevertAsync" path="/param"/>
    public static async Task RevertAsync(
        IInstallation installation, IReadOnlyList<SnapshotRow> rows, Action<bool> mayHaveBegun, TimeSpan? timeout, CancellationToken token)
    {
        BegunRevert begun = await installation.Snapshots.RevertAsync(rows, mayHaveBegun, timeout, token);
        Console.WriteLine(Printable.Of($"{string.Join(", ", rows.Select(row => row.Source))}: {begun.Message}"));
        await FillWatch.UntilAllReadyAsync(
            [.. rows.Select(row => new FillWatch(installation, row.Source, cancel => begun.ReadStatus(row, cancel)))], timeout, token);
        foreach (SnapshotRow row in rows)
        {
            Console.WriteLine($"{row.Source} is reverted to {row.Name}");
        }
    }
}
