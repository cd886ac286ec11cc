using System.Diagnostics;
using System.Net;
using System.Text;
using Colo.Contracts;

namespace Colo.Backup.Stores;

/// <summary>The proxy of --s3-proxy. Its password is read for each use, so that a new one needs no restart.</summary>
internal sealed class S3Proxy(Uri url, string passwordFile) : ICredentials
{
    /// <summary>The value of the scheme Basic. Null without a user.</summary>
    public Secret? Authorization =>
        Password is { } password ? new(Convert.ToBase64String(Encoding.UTF8.GetBytes($"{User}:{password.Reveal()}"))) : null;

    private string User => Uri.UnescapeDataString(url.UserInfo);

    private Secret? Password => passwordFile.Length > 0 ? SecretFile.Read(passwordFile) : null;

    public static S3Proxy? Of(S3Options options) => options.Proxy.Length > 0 ? new(new(options.Proxy), options.ProxyPasswordFile) : null;

    public WebProxy ToWebProxy() => new($"{url.Scheme}://{url.Authority}") { Credentials = this };

    public NetworkCredential? GetCredential(Uri uri, string authType) => Password is { } password ? new(User, password.Reveal()) : null;

    public string RemovePasswordFrom(string text) => Password?.RemoveFrom(Authorization!.RemoveFrom(text)) ?? text;

    public void Direct(ProcessStartInfo restic)
    {
        string login = Password is { } password ? $"{Uri.EscapeDataString(User)}:{Uri.EscapeDataString(password.Reveal())}@" : "";
        restic.Environment["HTTPS_PROXY"] = restic.Environment["HTTP_PROXY"] = $"{url.Scheme}://{login}{url.Authority}";
        restic.Environment.Remove("NO_PROXY");
        restic.Environment.Remove("no_proxy");
    }
}
