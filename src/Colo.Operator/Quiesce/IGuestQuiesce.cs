using Colo.Contracts;

namespace Colo.Operator.Quiesce;

public interface IGuestQuiesce
{
    /// <summary>Freezes the volume's guest. Disposing the result always thaws it.</summary>
    Task<IAsyncDisposable> FreezeAsync(ReplicatedVolume volume, CancellationToken token);
}

public sealed class QuiesceException(string message, Exception? cause = null) : Exception(message, cause);
