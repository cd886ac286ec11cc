namespace Colo.Qcow2;

public enum Qcow2Fault
{
    NotQcow2,

    Unsupported,

    /// <summary>The image is read-only, because it does not have the layout of a checkpoint buffer.</summary>
    NotWritable,

    MarkedCorrupt,

    InvalidField,

    /// <summary>A size is above QEMU's limits.</summary>
    TooLarge,

    Misaligned,

    OutOfFile,

    /// <summary>Two tables share a cluster, or data is mapped onto a table.</summary>
    Overlap,

    Io,
}

public sealed class Qcow2Exception(Qcow2Fault fault, string path, long offsetBytes, string message)
    : Exception($"{path}: at byte {offsetBytes}: {message}")
{
    public Qcow2Fault Fault => fault;

    public string Path => path;

    public long OffsetBytes => offsetBytes;
}
