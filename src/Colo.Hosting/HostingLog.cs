using Microsoft.Extensions.Logging;

namespace Colo.Hosting;

/// <summary>Event ids 3000 to 3099: the same in every program.</summary>
internal static partial class HostingLog
{
    [LoggerMessage(3000, LogLevel.Information, "certificate of {Subject} is in use, valid until {NotAfter:u}, authority {Authority}")]
    public static partial void CertificateLoaded(this ILogger log, string subject, DateTime notAfter, string authority);

    [LoggerMessage(3001, LogLevel.Warning, "cannot reload certificate {File}, the former one stays in use: {Reason}")]
    public static partial void CertificateNotReloaded(this ILogger log, string file, string reason);

    [LoggerMessage(3002, LogLevel.Error, "this program's certificate {Subject} expired at {NotAfter:u}. Peers will reject it")]
    public static partial void CertificateExpired(this ILogger log, string subject, DateTime notAfter);
}
