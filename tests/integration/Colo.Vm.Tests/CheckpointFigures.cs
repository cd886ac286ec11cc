using System.Diagnostics;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Nbd.Client;
using Colo.Testing;
using Colo.Testing.Local;

namespace Colo.Vm.Tests;

/// <summary>Measures the disk's part of a checkpoint for docs/vms.md. NBD clients take the places of the two QEMUs.</summary>
public sealed class CheckpointFigures
{
    private const int MiB = 1 << 20;
    private const int Repeats = 9;

    [Fact(Explicit = true)]
    public async Task Figures_of_the_trigger_by_the_amount_written()
    {
        using TempDirectory directory = new();
        await using ColoLocal local = await ColoLocal.UpAsync(directory.Path, 256 * MiB, "  buffer: {sizeLimit: 1Gi}");
        await using NbdClientDevice primary = await ConnectAsync(local.Primary, "@1");
        await using NbdClientDevice trigger = await ConnectAsync(local.Secondary, "/trigger@2");
        await using NbdClientDevice secondary = await ConnectAsync(local.Secondary, "/secondary@2");
        byte[] data = new byte[MiB];
        Random.Shared.NextBytes(data);
        foreach (int written in (int[])[0, 1, 16, 64, 256])
        {
            List<double> times = [];
            while (times.Count < Repeats)
            {
                for (long offset = 0; offset < written * MiB; offset += MiB)
                {
                    (await primary.WriteAsync(offset, data)).ShouldBe(BlockStatus.Ok);
                    (await secondary.WriteAsync(offset, data)).ShouldBe(BlockStatus.Ok);
                }

                // The agent prepares the next buffers between two checkpoints.
                await Task.Delay(200, TestContext.Current.CancellationToken);
                long start = Stopwatch.GetTimestamp();
                (await trigger.WriteAsync(TriggerImage.TableOffset, new byte[8])).ShouldBe(BlockStatus.Ok);
                (await trigger.FlushAsync()).ShouldBe(BlockStatus.Ok);
                times.Add(Stopwatch.GetElapsedTime(start).TotalMilliseconds);
            }

            times.Sort();
            TestContext.Current.TestOutputHelper!.WriteLine(
                $"{written} MiB written by both VMs: median {times[Repeats / 2]:0.0} ms, longest {times[^1]:0.0} ms");
        }

        Task<NbdClientDevice> ConnectAsync(string node, string suffix) => NbdClient.ConnectAsync(new NbdClientOptions
        {
            Endpoint = NbdEndpoint.Unix(Path.Combine(local.RunDirectory, node, local.GuestExport + ".sock"), local.GuestExport + suffix),
        });
    }
}
