namespace Colo.Testing;

/// <summary>Makes two copies differ so that no checksum shows which is right, as after damage from before the checksums.</summary>
public static class Divergence
{
    /// <summary>Adding the polynomial of CRC-32C to data does not change its CRC.</summary>
    private static readonly byte[] Polynomial = [0xf1, 0x76, 0xec, 0x05, 0x01];

    /// <summary>Changes five bytes, which must be in the same KiB.</summary>
    public static void Cause(string diskPath, long offsetBytes = 0)
    {
        using Microsoft.Win32.SafeHandles.SafeFileHandle disk =
            File.OpenHandle(diskPath, FileMode.Open, FileAccess.ReadWrite, FileShare.ReadWrite);
        byte[] bytes = new byte[Polynomial.Length];
        RandomAccess.Read(disk, bytes, offsetBytes);
        RandomAccess.Write(disk, bytes.Zip(Polynomial, (present, change) => (byte)(present ^ change)).ToArray(), offsetBytes);
    }
}
