using System.Text.Json.Nodes;

namespace Colo.Crd.Tests;

public sealed class InstallTests(CrdFixture crd)
{
    [Fact]
    public async Task The_CRD_is_established_and_its_schema_is_structural()
    {
        JsonNode installed = await crd.Admin.JsonAsync("get", "crd", "replicatedvolumes.colo.dev");
        Dictionary<string, string> conditions = installed["status"]!["conditions"]!.AsArray()
            .ToDictionary(c => (string)c!["type"]!, c => (string)c!["status"]!, StringComparer.Ordinal);
        conditions["Established"].ShouldBe("True");
        conditions["NamesAccepted"].ShouldBe("True");

        // The server sets this condition only if something is wrong.
        conditions.ShouldNotContainKey("NonStructuralSchema");
    }

    [Theory]
    [InlineData("rvol")]
    [InlineData("replicatedvolume")]
    [InlineData("replicatedvolumes.v1alpha1.colo.dev")]
    [InlineData("colo")]
    public async Task It_answers_to_its_names_and_its_category(string name)
    {
        string space = await crd.NewNamespaceAsync();
        await crd.CreateAsync(space, Given.Volume("{'size': '1Gi'}"));
        (await crd.Admin.OutputAsync("get", name, "-n", space, "-o", "name")).Trim().ShouldBe("replicatedvolume.colo.dev/disk");
    }

    [Theory]
    [InlineData("rvol", "A disk of a pod or virtual machine that is kept on two nodes")]
    [InlineData("rvol.spec", "cannot be set below the size of the disk")]
    [InlineData("rvol.spec.size", "a multiple of 4Ki")]
    [InlineData("rvol.spec.failover.heartbeatTimeout", "a VM with this disk. This field must be from 500ms to 5m")]
    [InlineData("rvol.spec.mode", "MicroCheckpoint: You save VM state")]
    [InlineData("rvol.status.conditions.reason", "Machine-readable reason")]
    [InlineData("rvol.status.replicas", "True if the copy holds every acknowledged write")]
    public async Task Explain_shows_the_doc_comments(string field, string says)
    {
        string text = await crd.Admin.OutputAsync("explain", field, "--api-version=colo.dev/v1alpha1");
        string.Join(' ', text.Split((char[]?)null, StringSplitOptions.RemoveEmptyEntries)).ShouldContain(says);
    }
}
