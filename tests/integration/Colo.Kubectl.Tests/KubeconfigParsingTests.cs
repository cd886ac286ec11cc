using System.Text.Json;
using Colo.Kubernetes;
using Colo.Testing;
using k8s;

namespace Colo.KubectlTests;

public sealed class KubeconfigParsingTests
{
    [Fact]
    public void A_kubeconfig_is_parsed_as_the_Kubernetes_client_parses_it()
    {
        using TempDirectory directory = new();
        string path = directory.File("config");
        File.WriteAllText(path, """
            apiVersion: v1
            kind: Config
            current-context: one
            unknown: ignored
            preferences: {colors: true}
            clusters:
            - name: a
              cluster: &a {server: "https://a", certificate-authority: ca.crt, tls-server-name: api}
            - name: b
              cluster: {<<: *a, insecure-skip-tls-verify: true, extensions: [{name: x, extension: {count: 1}}]}
            contexts: [{name: one, context: {cluster: a, user: token, namespace: "123"}}]
            users:
            - {name: token, user: {token: abc, as: ann, as-groups: [admins]}}
            - {name: files, user: {client-certificate: tls.crt, client-key-data: YWJj}}
            - {name: oidc, user: {auth-provider: {name: oidc, config: {client-id: colo}}}}
            - name: plugin
              user:
                exec: {apiVersion: v1, command: login, args: [--ttl, 60], env: [{name: A, value: b}], provideClusterInfo: true}
            """);

        JsonSerializer.Serialize(Kubeconfig.Parse(path))
            .ShouldBe(JsonSerializer.Serialize(KubernetesClientConfiguration.LoadKubeConfig(path)));
    }
}
