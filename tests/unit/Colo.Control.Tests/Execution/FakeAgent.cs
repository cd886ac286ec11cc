using System.Security.Cryptography.X509Certificates;
using Colo.Contracts;
using Grpc.Core;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Hosting.Server;
using Microsoft.AspNetCore.Hosting.Server.Features;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.AspNetCore.Server.Kestrel.Https;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;

namespace Colo.Control.Tests.Execution;

/// <summary>A scriptable agent. It can have no free stream, or use a certificate.</summary>
internal sealed class FakeAgent : IAsyncDisposable
{
    private readonly WebApplication app;

    private FakeAgent(WebApplication app) => this.app = app;

    public string Address =>
        app.Services.GetRequiredService<IServer>().Features.Get<IServerAddressesFeature>()!.Addresses.Single().Split("//")[1];

    public FakeService Service => app.Services.GetRequiredService<FakeService>();

    public static async Task<FakeAgent> StartAsync(X509Certificate2? certificate = null)
    {
        WebApplicationBuilder builder = WebApplication.CreateSlimBuilder();
        builder.Logging.ClearProviders();
        builder.Services.AddGrpc();
        builder.Services.AddSingleton<FakeService>();
        builder.WebHost.ConfigureKestrel(kestrel => kestrel.Listen(System.Net.IPAddress.Loopback, 0, listen =>
        {
            listen.Protocols = HttpProtocols.Http2;
            if (certificate is not null)
            {
                listen.UseHttps(certificate, https =>
                {
                    https.ClientCertificateMode = ClientCertificateMode.RequireCertificate;
                    https.ClientCertificateValidation = (_, _, _) => true;
                });
            }
        }));
        if (certificate is not null)
        {
            builder.WebHost.UseKestrelHttpsConfiguration();
        }

        WebApplication app = builder.Build();
        app.MapGrpcService<FakeService>();
        await app.StartAsync();
        return new(app);
    }

    public ValueTask DisposeAsync() => app.DisposeAsync();
}

internal sealed class FakeService : Contracts.Agent.AgentBase
{
    private int streams;
    private int polls;
    private int questions;

    public int Streams => Volatile.Read(ref streams);

    public int Polls => Volatile.Read(ref polls);

    public bool NoStreamLeft { get; set; }

    public IReadOnlyList<VolumeStatus> Volumes { get; set; } = [];

    /// <summary>The first events of each stream.</summary>
    public IEnumerable<WatchEvent> Words { get; set; } = [];

    /// <summary>Replies about single volumes wait for this task.</summary>
    public Task Answers { get; set; } = Task.CompletedTask;

    public int Questions => Volatile.Read(ref questions);

    public DateTime? DeleteDeadline { get; private set; }

    /// <summary>Prepare succeeds, and changes nothing.</summary>
    public bool AcceptsPrepare { get; set; }

    public override Task<PrepareReply> Prepare(PrepareRequest request, ServerCallContext context) =>
        AcceptsPrepare ? Task.FromResult(new PrepareReply()) : base.Prepare(request, context);

    public override Task<DeleteReply> Delete(DeleteRequest request, ServerCallContext context)
    {
        DeleteDeadline = context.Deadline;
        return base.Delete(request, context);
    }

    public override async Task<StatusReply> Status(StatusRequest request, ServerCallContext context)
    {
        Interlocked.Increment(ref polls);
        if (request.Uid.Length > 0)
        {
            Interlocked.Increment(ref questions);
            await Answers.WaitAsync(context.CancellationToken);
        }

        return new StatusReply { Node = Node(), Volumes = { Volumes.Where(v => request.Uid.Length == 0 || v.Uid == request.Uid) } };
    }

    public override async Task Watch(WatchRequest request, IServerStreamWriter<WatchEvent> responseStream, ServerCallContext context)
    {
        Interlocked.Increment(ref streams);
        if (NoStreamLeft)
        {
            throw new RpcException(new Status(StatusCode.ResourceExhausted, "64 streams of Watch are open"));
        }

        foreach (WatchEvent word in Words)
        {
            await responseStream.WriteAsync(word, context.CancellationToken);
        }

        while (true)
        {
            await responseStream.WriteAsync(new WatchEvent { Node = Node() }, context.CancellationToken);
            await Task.Delay(TimeSpan.FromMilliseconds(200), context.CancellationToken);
        }
    }

    private NodeStatus Node() => new() { ApiLevel = AgentApiLevel.Current, ReplicationAddress = "127.0.0.1:1" };
}
