namespace Colo.Qcow2;

public enum Qcow2Fault
{
    NotQcow2,

    /// <summary>A version, a feature, encryption, compression or an external data file that this project does not read.</summary>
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

/// <summary>An image is rejected. The message names the file, the offset and what is allowed.</summary>
public sealed class Qcow2Exception(Qcow2Fault fault, string path, long offsetBytes, string message)
    : Exception($"{path}: at byte {offsetBytes}: {message}")
{
    public Qcow2Fault Fault => fault;

    public string Path => path;

    public long OffsetBytes => offsetBytes;
}
