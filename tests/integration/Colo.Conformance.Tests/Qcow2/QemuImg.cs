using Colo.Blocks;
using Colo.Qcow2;
using Colo.Testing;

namespace Colo.Conformance.Tests.Qcow2;

/// <summary>QEMU's tools, which read and write the same images as we do.</summary>
internal static class QemuImg
{
    public static async Task<string> RunAsync(params string[] arguments) => (await Tool.RunAsync("qemu-img", arguments)).EnsureSuccess();

    public static Task<string> CheckAsync(string image) => RunAsync("check", "-f", "qcow2", image);

    public static async Task IoAsync(string image, params string[] commands)
    {
        string[] arguments = ["-f", "qcow2", .. commands.SelectMany(command => new[] { "-c", command }), image];
        (await Tool.RunAsync("qemu-io", arguments)).EnsureSuccess().ShouldNotContain("failed", Case.Insensitive);
    }

    /// <summary>The data that QEMU reads from the image, backing files included.</summary>
    public static async Task<byte[]> ReadAsync(string image)
    {
        await RunAsync("convert", "-f", "qcow2", "-O", "raw", image, image + ".raw");
        return await File.ReadAllBytesAsync(image + ".raw");
    }

    public static async Task<byte[]> ReadAllAsync(IBlockDevice device)
    {
        byte[] all = new byte[device.LengthBytes];
        (await device.ReadAsync(0, all)).ShouldBe(BlockStatus.Ok);
        return all;
    }

    /// <summary>Names the first difference, instead of printing megabytes.</summary>
    public static void ShouldEqual(byte[] actual, byte[] expected)
    {
        actual.Length.ShouldBe(expected.Length);
        actual.AsSpan().CommonPrefixLength(expected).ShouldBe(expected.Length, "offset of the first difference");
    }

    /// <summary>Makes random writes and zeroes of whole grains.</summary>
    /// <param name="expected">Is changed in the same way.</param>
    public static async Task ScribbleAsync(Qcow2Image image, int seed, byte[] expected)
    {
        Random random = new(seed);
        for (int i = 0; i < 40; i++)
        {
            int offset = random.Next(expected.Length / image.GrainBytes) * image.GrainBytes;
            int length = Math.Min(expected.Length - offset, image.GrainBytes * (1 + random.Next(random.Next(4) == 0 ? 100 : 3)));
            byte[] data = new byte[length];
            BlockStatus status;
            if (random.Next(4) == 0)
            {
                status = await image.WriteZeroesAsync(new(offset, length));
            }
            else
            {
                random.NextBytes(data);
                status = await image.WriteAsync(offset, data);
            }

            status.ShouldBe(BlockStatus.Ok);
            data.CopyTo(expected, offset);
        }
    }
}
