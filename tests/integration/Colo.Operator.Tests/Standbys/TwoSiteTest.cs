using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Operator.Tests.Standbys;

/// <summary>Two clusters that share only their backup target.</summary>
public abstract class TwoSiteTest : IAsyncLifetime
{
    private readonly TempDirectory directory = new(onTmpfs: true);
    private readonly List<Site> sites = [];

    private protected Site First => sites[0];

    private protected Site Second => sites[1];

    protected virtual bool BindsClaims => false;

    protected virtual bool HasAgentProcesses => false;

    protected string Target => directory.File("target");

    public async ValueTask InitializeAsync()
    {
        _ = await KubePrograms.AreAvailableAsync() ? Directory.CreateDirectory(Target) : throw KubePrograms.Skip();
        sites.AddRange(await Task.WhenAll(Enumerable.Range(0, 2).Select(_ => Site.StartAsync(Target, BindsClaims, HasAgentProcesses))));
    }

    public async ValueTask DisposeAsync()
    {
        await Task.WhenAll(sites.Select(site => site.DisposeAsync().AsTask()));
        directory.Dispose();
        GC.SuppressFinalize(this);
    }

    private protected async Task<Site> AddSiteAsync()
    {
        sites.Add(await Site.StartAsync(Target, BindsClaims));
        return sites[^1];
    }

    protected string[] FilesInTarget() => [.. Directory.GetFiles(Target, "*", SearchOption.AllDirectories).Order(StringComparer.Ordinal)];
}
