namespace Colo.Contracts;

/// <summary>Marks a write to the API server that may be sent twice, because it changes only the version that it names.</summary>
public static class RepeatableWrite
{
    /// <summary>Go's HTTP client uses the same header for that. The API server ignores it.</summary>
    public const string Header = "Idempotency-Key";

    /// <summary>The custom headers for a generated client.</summary>
    public static readonly IReadOnlyDictionary<string, IReadOnlyList<string>> Headers =
        new Dictionary<string, IReadOnlyList<string>>(StringComparer.Ordinal) { [Header] = ["version"] };
}
