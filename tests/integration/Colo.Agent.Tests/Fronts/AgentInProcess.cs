using Colo.Agent.Volumes;
using Colo.Contracts;
using Colo.Fronts;
using Colo.Testing;
using Grpc.Net.Client;
using Microsoft.AspNetCore.Builder;
using Microsoft.Extensions.DependencyInjection;

namespace Colo.Agent.Tests.Fronts;

/// <summary>A whole agent in the test's process, so that the test can open its fronts.</summary>
public sealed class AgentInProcess : IAsyncDisposable
{
    private readonly WebApplication app;
    private readonly GrpcChannel channel;

    private AgentInProcess(WebApplication app, string root)
    {
        this.app = app;
        channel = AgentUnderTest.OpenChannel(Path.Combine(root, "grpc.sock"));
        Client = new(channel);
    }

    public Contracts.Agent.AgentClient Client { get; }

    public IVolumeFronts Fronts => app.Services.GetRequiredService<IVolumeFronts>();

    public ConsumerGates Gates => app.Services.GetRequiredService<ConsumerGates>();

    public static async Task<AgentInProcess> StartAsync(AgentCommandLine commandLine, params IEnumerable<string> extra)
    {
        Directory.CreateDirectory(commandLine.Root);
        IReadOnlyList<string> arguments = commandLine.Arguments(["--retry-interval", "100ms", .. extra]);
        AgentInProcess agent = new(Hosted.BuildAgent(arguments, log: _ => { }), commandLine.Root);
        await agent.app.StartAsync();
        return agent;
    }

    public T Service<T>()
        where T : notnull => app.Services.GetRequiredService<T>();

    public async Task<FrontStatus?> ReportOfAsync(string uid) =>
        (await Client.StatusAsync(new StatusRequest())).Node.Fronts.SingleOrDefault(front => front.Uid == uid);

    public async ValueTask DisposeAsync()
    {
        channel.Dispose();
        await app.StopAsync();
        await app.DisposeAsync();
    }
}
