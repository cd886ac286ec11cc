namespace Colo.Nbd.Wire;

public static class NbdLimits
{
    /// <summary>proto.md: strings SHOULD NOT exceed 4096 bytes.</summary>
    public const int MaxStringBytes = 4096;

    /// <summary>proto.md and every known peer: 32 MiB is the largest payload a server need accept.</summary>
    public const int MaxPayloadBytes = 32 << 20;

    /// <summary>An option has two strings and a few numbers. A longer one is rejected with ERR_TOO_BIG.</summary>
    public const int MaxOptionBytes = 64 << 10;

    /// <summary>Options in one handshake. QEMU and libnbd need fewer than twenty.</summary>
    public const int MaxOptions = 256;

    /// <summary>8 KiB of descriptors per reply. A client continues from the end of the reply.</summary>
    public const int MaxExtents = 1024;

    public static readonly TimeSpan HandshakeTimeout = TimeSpan.FromSeconds(10);

    /// <summary>Default limit of established connections. QEMU opens at most 16 per disk.</summary>
    public const int MaxConnections = 100;

    /// <summary>Twice the number of connections that QEMU opens for a disk. A handshake takes milliseconds.</summary>
    public const int MaxHandshakesPerAddress = 32;

    /// <summary>Longer than any normal pause of a guest, including live migration.</summary>
    public static readonly TimeSpan SendStall = TimeSpan.FromMinutes(2);
}
