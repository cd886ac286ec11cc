using System.Security.Authentication;

namespace Colo.Contracts;

/// <summary>Ends a TLS handshake with a reason that is written for users.</summary>
public sealed class CertificateRefusedException(string reason) : AuthenticationException(reason);
