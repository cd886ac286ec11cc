using Colo.Linux;

namespace Colo.Replication;

/// <summary>
/// Maps exceptions to the faults that callers see. Damaged means that invalid content was read. An I/O error says nothing about the
/// content, so the caller may retry.
/// </summary>
public static class FaultMapping
{
    public static bool IsExpected(Exception e) =>
        e is IOException or UnauthorizedAccessException or VolumeFaultException or InvalidDataException or ReplicationException;

    public static VolumeFaultException ToFault(Exception e) => e switch
    {
        VolumeFaultException already => already,
        ReplicationException replication => ProtoMapping.ToFault(replication),
        FileOpenException { Error: FileOpenError.NoSpace } => new(VolumeFaultKind.Exhausted, e.Message, e),
        FileOpenException { Error: FileOpenError.Locked } => new(VolumeFaultKind.Precondition, e.Message, e),
        StateFileException { Error: StateFileError.Io } =>
            new(VolumeFaultKind.Failed, $"{e.Message}. No data is known to be lost, and the call can be retried", e),
        InvalidDataException or StateFileException => new(VolumeFaultKind.Damaged, e.Message, e),
        _ => new(VolumeFaultKind.Failed, e.Message, e),
    };
}
