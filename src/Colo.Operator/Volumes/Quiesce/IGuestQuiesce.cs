using Colo.Kubernetes;

namespace Colo.Operator.Volumes.Quiesce;

public interface IGuestQuiesce
{
    /// <summary>Freezes the guest's filesystems. Disposing the result always thaws them.</summary>
    Task<IAsyncDisposable> FreezeAsync(ObjectKey guest, CancellationToken token);
}

public sealed class QuiesceException(string message, Exception? cause = null) : Exception(message, cause);
