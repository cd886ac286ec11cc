using System.IO.Compression;
using Colo.Linux;
using Google.Protobuf;
using Microsoft.Win32.SafeHandles;

namespace Colo.VmKeeper;

/// <summary>The read-only disk from which cloud-init configures the guest.</summary>
internal sealed class SeedDisk(VmDirectory directory)
{
    private const string ImageName = "seed.iso";

    /// <summary>A Secret has at most 1 MiB, and the inline data is much smaller.</summary>
    private const int MaxImageBytes = 4 << 20;

    /// <summary>The address is above those of the other disks, so they keep their names in the guest.</summary>
    public static IReadOnlyList<string> QemuArguments { get; } =
    [
        "-drive", $"if=none,id=seed,format=raw,readonly=on,file={ImageName}",
        "-device", $"virtio-blk-pci,drive=seed,serial=CIDATA,addr=0x18,{VmDisks.Geometry}",
    ];

    /// <summary>The copy for later secondaries. QEMU cannot change it.</summary>
    private string Packed => Path.Combine(directory.Root, ImageName + ".gz");

    /// <exception cref="IOException">The seed is malformed, or cannot be written.</exception>
    public void Store(ByteString seed)
    {
        Write(Path.Combine(directory.Qemu, ImageName), Unpack(seed));
        Write(Packed, seed.Span);
    }

    public ByteString Load() => Paths.Exists(Packed) ? ByteString.CopyFrom(File.ReadAllBytes(Packed)) : ByteString.Empty;

    private static ReadOnlySpan<byte> Unpack(ByteString seed)
    {
        try
        {
            using GZipStream gzip = new(new MemoryStream(seed.ToByteArray()), CompressionMode.Decompress);
            byte[] image = new byte[MaxImageBytes];
            int length = gzip.ReadAtLeast(image, image.Length, throwOnEndOfStream: false);
            return length < image.Length ? image.AsSpan(0, length) : throw new IOException("the seed for cloud-init is too large");
        }
        catch (InvalidDataException e)
        {
            throw new IOException("the seed for cloud-init is damaged", e);
        }
    }

    private static void Write(string path, ReadOnlySpan<byte> content)
    {
        using SafeFileHandle file = PrivateFile.Create(path);
        RandomAccess.Write(file, content, 0);
    }
}
