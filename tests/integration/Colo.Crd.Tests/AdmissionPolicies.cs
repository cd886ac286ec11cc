using System.Text.Json.Nodes;
using Colo.Testing;
using Colo.Testing.Kube;
using Colo.Testing.Local;

namespace Colo.Crd.Tests;

/// <summary>An API server with config/admission. RBAC allows every write that the tests try, so only a policy refuses one.</summary>
public sealed class AdmissionPolicies : IAsyncLifetime
{
    private const string Roles =
        """
        apiVersion: rbac.authorization.k8s.io/v1
        kind: ClusterRole
        metadata: {name: writer}
        rules:
        - apiGroups: [colo.dev, coordination.k8s.io, certificates.k8s.io]
          resources: [replicatedvolumes, replicatedvolumes/status, leases, certificatesigningrequests]
          verbs: [get, create, update, patch]
        ---
        apiVersion: rbac.authorization.k8s.io/v1
        kind: ClusterRoleBinding
        metadata: {name: writer}
        roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: writer}
        subjects:
        - {kind: ServiceAccount, name: colo-operator-agent, namespace: colo-system}
        - {apiGroup: rbac.authorization.k8s.io, kind: Group, name: tenants}
        """;

    /// <summary>Without the feature gate, the server would drop a Lease's preferredHolder before a policy sees it.</summary>
    private readonly CrdFixture crd = new()
    {
        Kube = new()
        {
            Arguments = ["--feature-gates=CoordinatedLeaderElection=true", "--runtime-config=coordination.k8s.io/v1beta1=true"],
        },
    };

    public CrdFixture Crd => crd;

    public async ValueTask InitializeAsync()
    {
        if (!await KubePrograms.AreAvailableAsync())
        {
            return;
        }

        await crd.InitializeAsync();
        await crd.EnsureNamespaceAsync("colo-system");
        await crd.Admin.ApplyAsync(Roles);
        await crd.Admin.OutputAsync("apply", "--server-side", "--force-conflicts", "-k", Path.Combine(Built.Repository, "crds"));
        await crd.Admin.OutputAsync("wait", "--for=condition=Established", "crd", "--all");
        ToolResult ofTenants = await Tool.RunAsync(
            await KubePrograms.PathOfAsync("helm"), "template", "colo-operator", Path.Combine(Built.Repository, "charts", "colo-operator"),
            "--namespace=colo-system", "--set=kubevirt.freeze=true", "-s=templates/status-policy.yaml", "-s=templates/rights-policy.yaml");
        await crd.Admin.ApplyAsync(ofTenants.EnsureSuccess());
        await crd.Admin.OutputAsync("apply", "-f", Path.Combine(Built.Repository, "config", "admission", "policy.yaml"));

        // The server loads policies in the background. The one for finalizers is the last in the file.
        string space = await crd.NewNamespaceAsync();
        JsonObject volume = Given.Volume("{'size': '1Gi'}");
        volume["metadata"]!["finalizers"] = new JsonArray("colo.dev/operator");
        (await crd.CreateAsync(space, volume)).IsSuccess.ShouldBeTrue();
        KubeUser tenant = new("ann", "tenants", new Dictionary<string, string>());
        await Eventually.TrueAsync(
            async () => (await crd.PatchAsync(space, "disk", """{"metadata": {"finalizers": null}}""", "?dryRun=All", tenant))
                .Body.ToJsonString().Contains("only the operator", StringComparison.Ordinal),
            "the policies are in force");
    }

    public ValueTask DisposeAsync() => crd.DisposeAsync();
}

[CollectionDefinition]
public sealed class WithAdmissionPolicies : ICollectionFixture<AdmissionPolicies>;
