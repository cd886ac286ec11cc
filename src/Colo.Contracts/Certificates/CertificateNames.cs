using System.Security.Cryptography.X509Certificates;

namespace Colo.Contracts;

/// <summary>
/// Authorizes the holder of a verified certificate by its DNS names. The common name is ignored. A bare role (<c>colo-agent</c>) stands
/// for any holder of that role. A subject before the role (<c>node-a.colo-agent</c>) stands only for that subject. If a certificate names
/// subjects, its bare role is ignored, so that one node can never pose as another.
/// </summary>
public static class CertificateNames
{
    public const string Operator = "colo-operator";

    /// <summary>An agent. Its subject is its node.</summary>
    public const string Agent = "colo-agent";

    /// <summary>A guest over TCP. Its subject is NAME.NAMESPACE of its volume.</summary>
    public const string Guest = "colo-guest";

    /// <summary>The colo-backup of any target. It has no subjects.</summary>
    public const string Backup = "colo-backup";

    public const string Any = "*";

    /// <summary>id-kp-clientAuth (RFC 5280, 4.2.1.12).</summary>
    private const string ClientAuthentication = "1.3.6.1.5.5.7.3.2";

    /// <summary>
    /// Returns why the holder may not call agents, or null if it may. The name must match exactly, because an issuer may let its users
    /// choose a prefix.
    /// </summary>
    /// <param name="names">DNS names, or <see cref="Any"/>.</param>
    public static string? RefusalOfOperator(X509Certificate2 certificate, IReadOnlyCollection<string> names)
    {
        string[] shown = [.. Of(certificate)];
        if (!names.Contains(Any, StringComparer.Ordinal) && !shown.Intersect(names, StringComparer.OrdinalIgnoreCase).Any())
        {
            return $"{IsFor(shown)}, but must be for {string.Join(" or ", names)}";
        }

        return certificate.Extensions.OfType<X509EnhancedKeyUsageExtension>()
            .Any(e => e.EnhancedKeyUsages[ClientAuthentication] is not null)
            ? null
            : "its certificate is not for client authentication (extended key usage)";
    }

    /// <summary>Returns why the holder is not colo-backup, or null if it is. The name must match exactly, like the operator's.</summary>
    public static string? RefusalOfBackup(X509Certificate2 certificate) =>
        Of(certificate).Contains(Backup, StringComparer.OrdinalIgnoreCase)
            ? null
            : $"{IsFor([.. Of(certificate)])}, but must be for {Backup}";

    /// <summary>Returns why the holder is not <paramref name="subject"/> in one of the roles, or null if it is.</summary>
    /// <param name="roles">DNS names, or <see cref="Any"/>.</param>
    /// <param name="subject">Null accepts any subject.</param>
    /// <param name="subjectRequired">A bare role is not enough.</param>
    public static string? Refusal(
        X509Certificate2 certificate, IReadOnlyCollection<string> roles, string? subject = null, bool subjectRequired = false)
    {
        if (roles.Contains(Any, StringComparer.Ordinal))
        {
            return null;
        }

        string[] names = [.. Of(certificate)];
        string[] subjects = [.. roles.SelectMany(role => SubjectsOf(names, role))];
        bool holds = subjects.Length > 0
            ? subject is null || subjects.Contains(subject, StringComparer.OrdinalIgnoreCase)
            : !subjectRequired && names.Intersect(roles, StringComparer.OrdinalIgnoreCase).Any();
        return holds ? null : $"{IsFor(names)}, but must be for {Needed(roles, subject, subjectRequired)}";
    }

    public static bool NamesSubject(X509Certificate2 certificate, IReadOnlyCollection<string> roles) =>
        !roles.Contains(Any, StringComparer.Ordinal) && roles.Any(role => SubjectsOf(Of(certificate), role).Any());

    private static IEnumerable<string> Of(X509Certificate2 certificate) =>
        certificate.Extensions.OfType<X509SubjectAlternativeNameExtension>().SelectMany(e => e.EnumerateDnsNames());

    private static string IsFor(string[] names) =>
        names.Length > 0 ? $"its certificate is for {string.Join(", ", names)}" : "its certificate names no DNS name";

    private static IEnumerable<string> SubjectsOf(IEnumerable<string> names, string role) =>
        from name in names
        where name.Length > role.Length + 1 && name.EndsWith("." + role, StringComparison.OrdinalIgnoreCase)
        select name[..^(role.Length + 1)];

    private static string Needed(IReadOnlyCollection<string> roles, string? subject, bool subjectRequired) => string.Join(
        " or ",
        roles.SelectMany(role => (subject, subjectRequired) switch
        {
            (null, true) => [$"NAME.{role}"],
            (null, false) => [role],
            (_, true) => [$"{subject}.{role}"],
            _ => new[] { role, $"{subject}.{role}" },
        }));
}
