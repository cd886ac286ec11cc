using System.Net;

namespace Colo.Operator.VmAccess;

/// <summary>The user gets the code and the message as a Status of Kubernetes.</summary>
public sealed class AccessRefusedException(HttpStatusCode code, string message) : Exception(message)
{
    public HttpStatusCode Code { get; } = code;
}
