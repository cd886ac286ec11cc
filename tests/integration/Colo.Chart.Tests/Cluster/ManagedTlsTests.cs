using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using Colo.Chart.Tests.Render;
using Colo.Testing;

namespace Colo.Chart.Tests.Cluster;

/// <summary>The real programs run with the arguments and roles of the default tls.mode.</summary>
[Trait("Run", "rare")]
public sealed class ManagedTlsTests
{
    private const string AuthoritySecret = "colo-operator-managed-ca";
    private const string TrustSecret = "colo-operator-trust";

    [Fact]
    public async Task Two_operators_share_one_authority_and_agents_keep_working_after_its_renewal()
    {
        await using InstalledChart cluster = new();
        await cluster.InitializeAsync();
        using TempDirectory a = new(), b = new(), c = new(), d = new();
        Task<ShippedProgram> starting = ShippedProgram.StartOperatorAsync(cluster, c.Path, name: "operator-1");
        await using ShippedProgram first = await ShippedProgram.StartOperatorAsync(cluster, d.Path), second = await starting;
        string authority = await PublishedAsync(cluster, other: "");
        await UseAsync(authority, c, d);
        await using ShippedProgram agentA = await StartAgentAsync(cluster, "node-a", a);

        // The first agent keeps the former CA file, and the second one gets the renewed one.
        await AgeAsync(cluster);
        string renewed = await PublishedAsync(cluster, other: authority);
        using X509Certificate2 parsed = X509Certificate2.CreateFromPem(renewed);
        parsed.NotAfter.ToUniversalTime().ShouldBeGreaterThan(DateTime.UtcNow.AddYears(9));
        await UseAsync(renewed, c, d);
        await using ShippedProgram agentB = await StartAgentAsync(cluster, "node-b", b);

        await cluster.Admin.ApplyAsync(
            "apiVersion: colo.dev/v1alpha1\nkind: ReplicatedVolume\nmetadata: {name: disk, namespace: default}\nspec: {size: 32Mi}");
        ToolResult waited = await cluster.Admin.RunAsync("wait", "--for=condition=Protected", "rvol/disk", "-n=default", "--timeout=60s");
        waited.ExitCode.ShouldBe(0, first.Log + second.Log + agentA.Log + agentB.Log);
        FilesOf(a, renewed).ShouldBeUsableAs("node-a.colo-agent");

        await cluster.Admin.ApplyAsync(
            (await ColoChart.TryTemplateAsync(ColoChart.Newest, "--show-only", "templates/tls-managed.yaml")).EnsureSuccess());
        (await cluster.InstallAsync("upgrade")).EnsureSuccess();
        (await cluster.SecretAsync(AuthoritySecret, "tls.crt")).ShouldBe(renewed);
    }

    [Fact]
    public async Task The_authority_survives_an_emptied_Secret_and_an_upgrade_that_replaces_all_objects()
    {
        await using InstalledChart cluster = new();
        await cluster.InitializeAsync();
        using TempDirectory first = new(), second = new();
        string authority;
        await using (await ShippedProgram.StartOperatorAsync(cluster, first.Path))
        {
            authority = await PublishedAsync(cluster, other: "");

            await cluster.Admin.OutputAsync("patch", "secret", AuthoritySecret, "-n", ColoChart.Namespace, "-p", """{"data": null}""");
            await Eventually.TrueAsync(async () => await cluster.SecretAsync(AuthoritySecret, "tls.crt") != "", "the Secret is refilled");
        }

        (await cluster.InstallAsync("upgrade", "--reuse-values")).EnsureSuccess();
        (await cluster.SecretAsync(AuthoritySecret, "tls.crt")).ShouldBe(authority);
        (await cluster.InstallAsync("upgrade", "--force-replace", "--server-side=false")).EnsureSuccess();
        (await cluster.SecretAsync(TrustSecret, "ca.crt")).ShouldBe(authority);
        await using ShippedProgram restarted = await ShippedProgram.StartOperatorAsync(cluster, second.Path);
        await UseAsync(authority, second);
    }

    [Fact]
    public async Task With_the_users_certificates_on_the_nodes_the_operator_still_issues_its_own()
    {
        await using InstalledChart cluster = new();
        await cluster.InitializeAsync();
        string[] values = ["--set", "tls.agentHostPath=/etc/pki/colo"];
        (await cluster.InstallAsync("upgrade", values)).EnsureSuccess();
        using TempDirectory root = new();

        await using ShippedProgram running = await ShippedProgram.StartOperatorAsync(cluster, root.Path, more: values);

        await UseAsync(await PublishedAsync(cluster, other: ""), root);
        (await cluster.Admin.RunAsync(
            "auth", "can-i", "create", "csr", $"--as=system:serviceaccount:{ColoChart.Namespace}:colo-operator-agent"))
            .Output.Trim().ShouldBe("no");
    }

    private static async Task<ShippedProgram> StartAgentAsync(InstalledChart cluster, string node, TempDirectory root)
    {
        await cluster.Admin.ApplyAsync(
            $"apiVersion: v1\nkind: Node\nmetadata: {{name: {node}, labels: {{kubernetes.io/hostname: {node}}}}}");
        return await ShippedProgram.StartAgentAsync(cluster, node, root.Path);
    }

    /// <summary>Gives the CA dates at which most of its life is over.</summary>
    private static async Task AgeAsync(InstalledChart cluster)
    {
        string certificate = await cluster.SecretAsync(AuthoritySecret, "tls.crt");
        string key = await cluster.SecretAsync(AuthoritySecret, "tls.key");
        using X509Certificate2 present = X509Certificate2.CreateFromPem(certificate, key);
        CertificateRequest request = new(present.SubjectName, present.GetECDsaPrivateKey()!, HashAlgorithmName.SHA256);
        present.Extensions.ToList().ForEach(request.CertificateExtensions.Add);
        using X509Certificate2 old = request.CreateSelfSigned(DateTimeOffset.UtcNow.AddYears(-9), DateTimeOffset.UtcNow.AddYears(1));
        string data = Convert.ToBase64String(Encoding.ASCII.GetBytes(old.ExportCertificatePem()));
        await cluster.Admin.OutputAsync(
            "patch", "secret", AuthoritySecret, "-n", ColoChart.Namespace, "-p", $$"""{"data": {"tls.crt": "{{data}}"} }""");
    }

    private static async Task<string> PublishedAsync(InstalledChart cluster, string other)
    {
        string found = "";
        await Eventually.TrueAsync(async () => (found = await cluster.SecretAsync(TrustSecret, "ca.crt")) != other, "a CA is published");
        return found;
    }

    private static async Task UseAsync(string authority, params TempDirectory[] operators)
    {
        foreach (TempDirectory root in operators)
        {
            await Eventually.TrueAsync(() => HasCompleteFiles(root, authority), "the operator has a certificate of that CA");
            FilesOf(root, authority).ShouldBeUsableAs("colo-operator");
        }
    }

    private static bool HasCompleteFiles(TempDirectory root, string authority)
    {
        try
        {
            bool hasAuthority = File.ReadAllText(root.File("tls/ca.crt")) == authority;
            X509Certificate2.CreateFromPemFile(root.File("tls/tls.crt"), root.File("tls/tls.key")).Dispose();
            return hasAuthority;
        }
        catch (Exception e) when (e is IOException or CryptographicException or ArgumentException)
        {
            return false;
        }
    }

    private static TlsSecret FilesOf(TempDirectory root, string authority) =>
        new(File.ReadAllText(root.File("tls/tls.crt")), File.ReadAllText(root.File("tls/tls.key")), authority);
}
