using Colo.Testing;
using static Colo.Operator.Tests.Provisioning.StorageCluster;

namespace Colo.Operator.Tests.Provisioning;

public sealed partial class ProvisionerTests
{
    [Fact]
    public async Task A_claim_uses_only_a_Secret_of_its_own_namespace_that_names_the_server()
    {
        const string secrets = "/api/v1/namespaces/default/secrets";
        await using ImageServer server = new() { Requires = "Authorization: Basic YTpTRUNSRVQ=" };
        byte[] content = ImageServer.Content(1 << 20);
        await cluster.CreateAsync($"/api/v1/namespaces/{Namespace}/secrets", SecretFor(server.UrlOf("")));
        await cluster.CreateAsync(
            "/apis/colo.dev/v1alpha1/namespaces/default/imagesources",
            $$"""
            {"apiVersion": "colo.dev/v1alpha1", "kind": "ImageSource", "metadata": {"name": "{{name}}"},
             "spec": {"url": "{{server.Add("image", content)}}", "secretName": "{{name}}", "format": "raw"} }
            """);
        await CreateClaimAsync(
            claim: $$"""{{Block}}, "dataSourceRef": {"apiGroup": "colo.dev", "kind": "ImageSource", "name": "{{name}}"}""");
        await EventAsync(name, "The operator may not read the Secret");

        // The right covers both namespaces.
        await cluster.Colo.Admin.OutputAsync("create", "clusterrole", name, "--verb=get", "--resource=secrets", $"--resource-name={name}");
        await cluster.Colo.Admin.OutputAsync("create", "clusterrolebinding", name, $"--clusterrole={name}", "--group=system:authenticated");
        await EventAsync(name, $"The Secret default/{name} does not exist");

        await cluster.CreateAsync(secrets, SecretFor("https://images.example.com"));
        await EventAsync(name, "needs the key server");
        server.Requests.ShouldBeEmpty();

        await cluster.PatchAsync($"{secrets}/{name}", SecretFor(server.UrlOf("")));
        await BoundAsync();
        await ShouldStartWithAsync(volume, content);

        string SecretFor(string url) =>
            $$"""
            {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "{{name}}"},
             "stringData": {"server": "{{url}}", "username": "a", "password": "SECRET"} }
            """;
    }
}
