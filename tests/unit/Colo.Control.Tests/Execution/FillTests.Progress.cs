using Colo.Contracts;
using Colo.Testing;

namespace Colo.Control.Tests.Execution;

public sealed partial class FillTests
{
    /// <summary>The chunks 0, 3, 4 and 9 have data, and the third of them is unreadable.</summary>
    [Fact]
    public async Task The_progress_of_a_sparse_source_counts_only_its_data()
    {
        int port = LoopbackPort.FindFree();
        await using RunningTool nbdkit = RunningTool.Start(
            "nbdkit",
            [
                "-f", "-r", "-i", "127.0.0.1", "-p", $"{port}", "eval", "get_size=echo 12M",
                $"pread=[ $4 -lt {4 * MiB} ] && head -c $3 /dev/urandom",
                @"extents=printf '0 4K 0\n4K 4088K 3\n4092K 8K 0\n4100K 5116K 3\n9M 1M 0\n10M 2M 3\n'",
            ]);
        Use(new() { Nbd = $"nbd://127.0.0.1:{port}/" });

        await volume.UntilAsync(o => o.Status.Fill is { Step: FillStep.Failed, Done.Bytes: 2 * MiB, Percent: 50 }, "half is copied");
    }
}
