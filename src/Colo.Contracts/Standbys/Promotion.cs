using System.Globalization;

namespace Colo.Contracts;

/// <summary>A site has taken over a repository. The site that created the repository has term 0.</summary>
/// <param name="Site">The UID of the <see cref="Standby"/> that was promoted.</param>
public sealed record Promotion(long Term, string Site)
{
    public static readonly Promotion None = new(0, "");

    /// <returns><see cref="None"/> unless the text is TERM-SITE.</returns>
    public static Promotion Parse(string? text) => text?.Split('-', 2) is [var digits, var site] && VolumeRules.IsName(site)
        && int.TryParse(digits, NumberStyles.None, CultureInfo.InvariantCulture, out int term) && term > 0
            ? new(term, site)
            : None;

    public static Promotion[] ParseAll(string? text) => [.. (text ?? "").Split(',').Select(Parse).Where(one => one != None)];

    /// <summary>
    /// A rival of the same term is withdrawing its note, if this promotion has one too. Otherwise this one was forced without the target.
    /// </summary>
    /// <param name="noted">The promotions of the repository.</param>
    public bool IsSupersededBy(IReadOnlyCollection<Promotion> noted) =>
        noted.Any(other => other.Term > Term) || (noted.Any(other => other.Term == Term) && !noted.Contains(this));

    public override string ToString() => Term == 0 ? "" : string.Create(CultureInfo.InvariantCulture, $"{Term}-{Site}");
}
