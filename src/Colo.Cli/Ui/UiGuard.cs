using System.Net;
using System.Security.Cryptography;
using System.Text;

namespace Colo.Cli.Ui;

/// <summary>
/// Keeps other sites and other local users out. The token is no cookie, because a browser sends those to every port of 127.0.0.1.
/// </summary>
internal sealed class UiGuard(int port)
{
    private readonly string token = RandomNumberGenerator.GetHexString(48, lowercase: true);
    private readonly string host = FormattableString.Invariant($"127.0.0.1:{port}");

    public string Origin => $"http://{host}";

    /// <summary>A browser sends no fragment to any server.</summary>
    public string Address => $"{Origin}/#token={token}";

    /// <summary>Another Host means that a foreign name resolves to this machine.</summary>
    public bool IsFromOwnSite(HttpListenerRequest request) =>
        new Uri(Origin) is var own && request.Headers["Host"] == own.Authority
        && (request.Headers["Origin"] is null || request.Headers["Origin"] == own.GetLeftPart(UriPartial.Authority));

    /// <summary>A page cannot give a WebSocket a header.</summary>
    public bool HasToken(HttpListenerRequest request)
    {
        string given = request.IsWebSocketRequest ? $"Bearer {request.QueryString["token"]}" : request.Headers["Authorization"] ?? "";
        return CryptographicOperations.FixedTimeEquals(Encoding.UTF8.GetBytes(given), Encoding.UTF8.GetBytes($"Bearer {token}"));
    }
}
