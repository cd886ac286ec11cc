namespace Colo.Operator.Volumes.Quiesce;

public sealed class QuiesceException(string message, Exception? cause = null) : Exception(message, cause);
