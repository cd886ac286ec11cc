using Colo.Contracts;
using Colo.Hosting;
using Colo.Operator.Options;
using Microsoft.AspNetCore.Http.Features;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.AspNetCore.Server.Kestrel.Https;

namespace Colo.Operator.VmAccess;

/// <summary>The HTTPS server of <see cref="VmAccessApi"/>. Standby operators run it too, because the Service selects all of them.</summary>
internal sealed class AccessListener(
    OperatorOptions options, ApiRegistration registration, AccessEndpoint endpoint, Subresources subresources, ILoggerFactory logs)
    : IHostedService, IAsyncDisposable
{
    /// <summary>Connections without the API server's certificate. A new one replaces an old one.</summary>
    private const int MaxAnonymousConnections = 64;

    /// <summary>Each group of a user is a header, and a directory service may report hundreds.</summary>
    private const int MaxHeaders = 2048;
    private const int MaxHeaderBytes = 256 << 10;

    /// <summary>Load balancers in front of an API server often close a connection after a minute of silence.</summary>
    private static readonly TimeSpan KeepAliveInterval = TimeSpan.FromSeconds(20);

    private WebApplication? server;

    public Task StartAsync(CancellationToken cancellationToken)
    {
        WebApplicationBuilder builder = WebApplication.CreateEmptyBuilder(new() { ContentRootPath = AppContext.BaseDirectory });
        builder.WebHost.UseKestrelCore().ConfigureKestrel(kestrel =>
        {
            kestrel.AddServerHeader = false;
            kestrel.Limits.MaxRequestHeaderCount = MaxHeaders;
            kestrel.Limits.MaxRequestHeadersTotalSize = MaxHeaderBytes;
            kestrel.Listen(DualStack.Widen(options.Vm.AccessListen!, options.PodIps), Secure);
        });
        builder.Services.AddSingleton(logs).AddRouting();
        server = builder.Build();
        server.UseWebSockets(new() { KeepAliveInterval = KeepAliveInterval });
        server.MapGet($"/apis/{VmAccessApi.GroupVersion}", DiscoverAsync);
        foreach (Subresource served in subresources.All)
        {
            server.MapGet(VmAccessApi.PathOf("{namespace}", served.Plural, "{name}", served.Name), context => endpoint.ServeAsync(
                context, new((string)context.GetRouteValue("namespace")!, (string)context.GetRouteValue("name")!), served));
        }

        return server.StartAsync(cancellationToken);
    }

    /// <summary>Ends the sessions at once, because they would not finish by themselves.</summary>
    public Task StopAsync(CancellationToken cancellationToken) => server?.StopAsync(new CancellationToken(true)) ?? Task.CompletedTask;

    public ValueTask DisposeAsync() => server?.DisposeAsync() ?? ValueTask.CompletedTask;

    private void Secure(ListenOptions listen)
    {
        ReplaceableConnections anonymous = new(MaxAnonymousConnections);
        listen.Protocols = HttpProtocols.Http1;
        anonymous.Limit(listen, connection => connection.Abort());
        listen.Use(next => connection => registration.Certificate is null ? Task.CompletedTask : next(connection));
        listen.UseHttps(new HttpsConnectionAdapterOptions
        {
            ServerCertificateSelector = (_, _) => registration.Certificate,

            // Discovery must work even if the API server has no proxy certificate. Otherwise no namespace could be deleted.
            ClientCertificateMode = ClientCertificateMode.AllowCertificate,
            ClientCertificateValidation = (presented, sent, _) => registration.Proxy.Accepts(presented, sent?.ChainPolicy.ExtraStore),
            OnAuthenticate = (_, tls) => tls.CertificateChainPolicy = CertificateSet.OfflinePolicy(),
        });
        listen.Use(next => connection =>
        {
            if (connection.Features.Get<ITlsConnectionFeature>()?.ClientCertificate is not null)
            {
                anonymous.Leave(connection);
            }

            return next(connection);
        });
    }

    private Task DiscoverAsync(HttpContext context) => context.Response.WriteAsJsonAsync(
        new
        {
            apiVersion = "v1",
            kind = "APIResourceList",
            groupVersion = VmAccessApi.GroupVersion,
            resources = subresources.All.Select(served => new
            {
                name = $"{served.Plural}/{served.Name}",
                singularName = "",
                namespaced = true,
                kind = served.Kind,
                verbs = (string[])["get"],
            }),
        },
        context.RequestAborted);
}
