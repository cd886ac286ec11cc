using Colo.Agent.Cluster;
using Colo.Agent.Options;
using Colo.Testing;

namespace Colo.Agent.Tests;

public sealed class AgentIdentityTests : IDisposable
{
    private readonly TempDirectory directory = new(onTmpfs: true);

    private string IdentityPath => directory.File(".agent-id");

    public void Dispose() => directory.Dispose();

    [Fact]
    public void The_storage_ID_survives_restarts_and_differs_on_other_disks()
    {
        AgentIdentity first = Open();
        Open().Storage.ShouldBe(first.Storage);
        Open().Instance.ShouldNotBe(first.Instance);
        File.Delete(IdentityPath);
        Open().Storage.ShouldNotBe(first.Storage);
    }

    [Fact]
    public void A_damaged_ID_file_is_neither_used_nor_overwritten()
    {
        string first = Open().Storage;
        byte[] good = File.ReadAllBytes(IdentityPath);
        for (int at = 0; at < good.Length; at++)
        {
            byte[] bad = [.. good];
            bad[at] ^= 0x10;
            foreach (byte[] content in new[] { bad, good[..at] })
            {
                File.WriteAllBytes(IdentityPath, content);
                Open().Storage.ShouldNotBe(first);
                File.ReadAllBytes(IdentityPath).ShouldBe(content);
            }
        }
    }

    private AgentIdentity Open() => AgentIdentity.Open(new AgentOptions { NodeName = "n", Pools = new() { ["default"] = directory.Path } });
}
