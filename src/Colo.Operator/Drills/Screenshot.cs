using System.Buffers.Binary;
using System.IO.Compression;

namespace Colo.Operator.Drills;

/// <summary>Reads one frame from QEMU's VNC server (RFC 6143), and encodes it as a PNG of 256 colours. The server is not trusted.</summary>
internal static class Screenshot
{
    /// <summary>Each VM has one in etcd. A screen of text takes a tenth of this.</summary>
    public const int MaxBytes = 64 << 10;

    /// <summary>The largest screen that QEMU's VNC server offers.</summary>
    private const int MaxWidth = 5120, MaxHeight = 2160;

    private const byte NoSecurity = 1, Shared = 1;

    /// <summary>SetPixelFormat: one byte for each pixel, with 3 bits of red, 3 of green and 2 of blue.</summary>
    private static readonly byte[] SetFormat = [0, 0, 0, 0, 8, 8, 0, 1, 0, 7, 0, 7, 0, 3, 5, 2, 0, 0, 0, 0];

    /// <summary>SetEncodings: only Raw.</summary>
    private static readonly byte[] SetEncodings = [2, 0, 0, 1, 0, 0, 0, 0];

    /// <exception cref="IOException">The server has broken the protocol.</exception>
    public static async Task<byte[]> TakeAsync(SessionBytes server)
    {
        await server.ReadAsync(12);
        await server.WriteAsync([.. "RFB 003.008\n"u8]);
        Require((await server.ReadAsync((await server.ReadAsync(1))[0])).Contains(NoSecurity));
        await server.WriteAsync(NoSecurity);
        Require(await server.ReadAsync(4) is [0, 0, 0, 0]);
        await server.WriteAsync(Shared);
        byte[] init = await server.ReadAsync(24);
        (int width, int height) = (NumberAt(init, 0), NumberAt(init, 2));
        Require(width is > 0 and <= MaxWidth && height is > 0 and <= MaxHeight && NumberAt(init, 20) == 0);
        await server.ReadAsync(NumberAt(init, 22));
        await server.WriteAsync([.. SetFormat, .. SetEncodings, 3, 0, 0, 0, 0, 0, .. init[..4]]);

        byte[] pixels = new byte[width * height], update = await server.ReadAsync(4);
        Require(update[0] == 0);
        for (int left = NumberAt(update, 2); left > 0; left--)
        {
            byte[] area = await server.ReadAsync(12);
            (int x, int y, int columns, int rows) = (NumberAt(area, 0), NumberAt(area, 2), NumberAt(area, 4), NumberAt(area, 6));
            Require(area[8..] is [0, 0, 0, 0] && x + columns <= width && y + rows <= height);
            for (int row = y; row < y + rows; row++)
            {
                (await server.ReadAsync(columns)).CopyTo(pixels, (row * width) + x);
            }
        }

        return Encode(pixels, width, height);
    }

    /// <summary>Shrinks the picture until it has at most <see cref="MaxBytes"/>.</summary>
    public static byte[] Encode(byte[] pixels, int width, int height) =>
        Enumerable.Range(1, MaxWidth).Select(step => Encode(pixels, width, height, step)).First(png => png.Length <= MaxBytes);

    private static byte[] Encode(byte[] pixels, int width, int height, int step)
    {
        (int columns, int rows) = ((width + step - 1) / step, (height + step - 1) / step);
        using MemoryStream packed = new();
        using (ZLibStream zlib = new(packed, CompressionLevel.Optimal, leaveOpen: true))
        {
            // The first byte of a line says that it has no filter.
            byte[] line = new byte[1 + columns];
            for (int y = 0; y < height; y += step)
            {
                for (int column = 0; column < columns; column++)
                {
                    line[1 + column] = pixels[(y * width) + (column * step)];
                }

                zlib.Write(line);
            }
        }

        IEnumerable<byte> palette = Enumerable.Range(0, 256)
            .SelectMany(i => new[] { (byte)((i >> 5) * 255 / 7), (byte)(((i >> 2) & 7) * 255 / 7), (byte)((i & 3) * 255 / 3) });
        return
        [
            0x89, .. "PNG\r\n\u001a\n"u8,
            .. Chunk([.. "IHDR"u8, .. BigEndian((uint)columns), .. BigEndian((uint)rows), 8, 3, 0, 0, 0]),
            .. Chunk([.. "PLTE"u8, .. palette]), .. Chunk([.. "IDAT"u8, .. packed.ToArray()]), .. Chunk([.. "IEND"u8]),
        ];
    }

    private static byte[] Chunk(byte[] typeAndData)
    {
        uint crc = uint.MaxValue;
        foreach (byte value in typeAndData)
        {
            crc ^= value;
            for (int bit = 0; bit < 8; bit++)
            {
                crc = (crc >> 1) ^ ((crc & 1) * 0xedb88320);
            }
        }

        return [.. BigEndian((uint)typeAndData.Length - 4), .. typeAndData, .. BigEndian(~crc)];
    }

    private static byte[] BigEndian(uint value) => [(byte)(value >> 24), (byte)(value >> 16), (byte)(value >> 8), (byte)value];

    private static int NumberAt(byte[] message, int offset) => BinaryPrimitives.ReadUInt16BigEndian(message.AsSpan(offset));

    private static void Require(bool isValid)
    {
        if (!isValid)
        {
            throw new IOException("the VNC server has sent an unexpected message");
        }
    }
}
