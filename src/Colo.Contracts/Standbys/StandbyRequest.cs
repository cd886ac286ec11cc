using System.Globalization;

namespace Colo.Contracts;

/// <summary>A promotion or a demotion of everything that a <see cref="Standby"/> selects.</summary>
public sealed record StandbyRequest(bool Promotes, DateTimeOffset Time)
{
    /// <summary>
    /// Request on a Standby. The value is <c>promote</c> or <c>demote</c>, a space, and the present time (RFC 3339). The words
    /// <c>as-is</c>, <c>skip-unready</c> and <c>force</c> may follow. The answer is in <c>status.request</c>.
    /// </summary>
    public const string Annotation = "colo.dev/standby-request";

    private const string Promote = "promote", Demote = "demote";
    private const string AsIsWord = "as-is", SkipUnreadyWord = "skip-unready", ForceWord = "force";

    /// <summary>A promotion uses the applied states, and waits for no newer backup.</summary>
    public bool AsIs { get; init; }

    /// <summary>A promotion leaves out what cannot be promoted, instead of being refused.</summary>
    public bool SkipsUnready { get; init; }

    /// <summary>A promotion goes ahead although the target fails, or although another cluster has promoted.</summary>
    public bool IsForced { get; init; }

    /// <returns>Null if the text is malformed.</returns>
    public static StandbyRequest? Parse(string? text) =>
        text?.Split(' ', StringSplitOptions.RemoveEmptyEntries) is [(Promote or Demote) and var verb, var made, .. var words]
        && DateTimeOffset.TryParse(made, CultureInfo.InvariantCulture, DateTimeStyles.AssumeUniversal, out DateTimeOffset time)
        && words.All(word => word is AsIsWord or SkipUnreadyWord or ForceWord)
            ? new(verb == Promote, time)
            {
                AsIs = words.Contains(AsIsWord),
                SkipsUnready = words.Contains(SkipUnreadyWord),
                IsForced = words.Contains(ForceWord),
            }
            : null;

    public string Format() => string.Concat(
        Promotes ? Promote : Demote,
        Time.UtcDateTime.ToString(" yyyy-MM-ddTHH:mm:ss.fffZ", CultureInfo.InvariantCulture),
        string.Concat(AsIs ? " " + AsIsWord : "", SkipsUnready ? " " + SkipUnreadyWord : "", IsForced ? " " + ForceWord : ""));
}
