using Colo.Blocks;
using Colo.Testing;
using CsCheck;

namespace Colo.Qcow2.Tests;

public enum OperationKind
{
    Write,
    Zero,
    Reopen,
    MakeEmpty,
}

/// <summary>One step of a random history. The numbers are scaled to the length of the disk.</summary>
public readonly record struct Operation(OperationKind Kind, double Position, double Size, byte Fill)
{
    public BlockRange RangeIn(long length)
    {
        long offset = (long)(Position * length);
        return Kind == OperationKind.MakeEmpty
            ? new(0, length)
            : new(offset, Math.Min(length - offset, 1 + (long)(Size * Size * Size * length)));
    }

    /// <summary>Runs the operation on an image and on the array that the image must equal.</summary>
    public async Task RunAsync(Qcow2Image image, byte[] expected)
    {
        BlockRange range = RangeIn(expected.Length);
        Span<byte> target = expected.AsSpan((int)range.Offset, (int)range.Length);
        target.Clear();
        for (int i = 0; i < target.Length && Kind == OperationKind.Write; i++)
        {
            target[i] = (byte)(1 + ((Fill + ((range.Offset + i) / 64)) % 250));
        }

        BlockStatus status = Kind switch
        {
            OperationKind.Write => await image.WriteAsync(range.Offset, expected.AsMemory((int)range.Offset, (int)range.Length)),
            OperationKind.Zero => await image.WriteZeroesAsync(range),
            _ => await image.MakeEmptyAsync(),
        };
        status.ShouldBe(BlockStatus.Ok, ToString());
    }
}

[Trait("Run", "rare")]
public class RandomHistoryTests
{
    private static readonly Gen<Operation> Operations = Gen.Select(
        Gen.Frequency(
            (12, Gen.Const(OperationKind.Write)),
            (4, Gen.Const(OperationKind.Zero)),
            (2, Gen.Const(OperationKind.Reopen)),
            (1, Gen.Const(OperationKind.MakeEmpty))),
        Gen.Double.Unit,
        Gen.Double.Unit,
        Gen.Byte,
        (kind, position, size, fill) => new Operation(kind, position, size, fill));

    [Fact]
    public void An_image_always_equals_an_array_after_the_same_requests() =>
        Gen.Select(Gen.Int[14, 17], Gen.Long[1, 400_000], Operations.Array[1, 60]).Sample(
            (clusterBits, length, operations) => RunAsync(clusterBits, length, operations).GetAwaiter().GetResult(), iter: 250, threads: 2);

    private static async Task RunAsync(int clusterBits, long length, Operation[] operations)
    {
        MemoryImageFile file = new() { Records = false };
        Qcow2Image image = Qcow2Image.Create(file, length, clusterBits: clusterBits);
        byte[] expected = new byte[length];
        foreach (Operation operation in operations)
        {
            if (operation.Kind == OperationKind.Reopen)
            {
                await image.DisposeAsync();
                image = Qcow2Image.Open(file, cacheBytes: 1);
            }
            else
            {
                await operation.RunAsync(image, expected);
            }

            byte[] now = await ReadAllAsync(image);
            now.AsSpan().CommonPrefixLength(expected).ShouldBe(now.Length, $"first wrong byte after {operation}");
        }

        await image.DisposeAsync();
        Qcow2References references = new(file.Snapshot());
        references.Corruptions.ShouldBeEmpty();
        references.Leaks.ShouldBe(0);
    }

    internal static async Task<byte[]> ReadAllAsync(IBlockDevice device)
    {
        byte[] all = new byte[device.LengthBytes];
        (await device.ReadAsync(0, all)).ShouldBe(BlockStatus.Ok);
        return all;
    }
}
