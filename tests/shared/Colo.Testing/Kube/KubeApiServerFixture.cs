using Xunit;

namespace Colo.Testing.Kube;

/// <summary>
/// One API server for all tests of a project. Declare <c>[assembly: AssemblyFixture(typeof(KubeApiServerFixture))]</c> and take it as a
/// constructor parameter. Each test uses its own namespace. A test that stops the server must start its own.
/// </summary>
public sealed class KubeApiServerFixture : IAsyncLifetime
{
    private KubeApiServer? server;
    private int namespaces;

    /// <summary>More arguments of kube-apiserver.</summary>
    public IReadOnlyList<string> Arguments { get; init; } = [];

    public KubeApiServer Server => server ?? throw KubePrograms.Skip();

    public Kubectl Admin => Server.Admin;

    public async ValueTask InitializeAsync() =>
        server = await KubePrograms.AreAvailableAsync() ? await KubeApiServer.StartAsync(Arguments) : null;

    /// <summary>A namespace that no other test has.</summary>
    public async Task<string> NewNamespaceAsync()
    {
        string name = $"test-{Interlocked.Increment(ref namespaces)}";
        await Server.CreateAsync("/api/v1/namespaces", name);
        return name;
    }

    public async ValueTask DisposeAsync()
    {
        if (server is not null)
        {
            await server.DisposeAsync();
        }
    }
}
