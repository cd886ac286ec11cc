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

    public static async Task MapAsync(Func<ValueTask> call)
    {
        try
        {
            await call();
        }
        catch (ReplicationException e)
        {
            throw ToFault(e);
        }
    }

    public static VolumeFaultException ToFault(Exception e) => e switch
    {
        VolumeFaultException already => already,
        ReplicationException replication => FaultMapping.ToFault(replication),
        FileOpenException { Error: FileOpenError.NoSpace } => new(VolumeFaultKind.Exhausted, e.Message, e),
        FileOpenException { Error: FileOpenError.Locked } => new(VolumeFaultKind.Precondition, e.Message, e),
        StateFileException { Error: StateFileError.Io } =>
            new(VolumeFaultKind.Failed, $"{e.Message}. No data is known to be lost, and the call can be retried", e),
        InvalidDataException or StateFileException => new(VolumeFaultKind.Damaged, e.Message, e),
        _ => new(VolumeFaultKind.Failed, e.Message, e),
    };

    public static VolumeFaultException ToFault(ReplicationException e) => new(
        e.Fault switch
        {
            ReplicationFault.StaleTerm or ReplicationFault.Superseded => VolumeFaultKind.StaleTerm,
            ReplicationFault.WrongState or ReplicationFault.Mismatch or ReplicationFault.Unrelated
                or ReplicationFault.NeedsResync => VolumeFaultKind.Precondition,
            _ => VolumeFaultKind.Failed,
        },
        e.Error is null || e.Message.Contains(e.Error.Message, StringComparison.Ordinal) ? e.Message : $"{e.Message} ({e.Error})",
        e);
}
