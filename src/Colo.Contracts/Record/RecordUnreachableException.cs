namespace Colo.Contracts;

/// <summary>The API server gave no answer, or is unavailable. Other requests to it would fail too.</summary>
public sealed class RecordUnreachableException(string message, Exception cause) : IOException(message, cause);
