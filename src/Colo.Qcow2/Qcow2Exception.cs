namespace Colo.Qcow2;

public enum Qcow2Fault
{
    NotQcow2,

    Unsupported,

    NotWritable,

    MarkedCorrupt,

    InvalidField,

    TooLarge,

    Misaligned,

    OutOfFile,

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
