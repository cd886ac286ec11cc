using Colo.Operator.Tests.Kit;
using Colo.Testing;
using Colo.Testing.Kube;
using Colo.Testing.Tls;

namespace Colo.Operator.Tests;

/// <summary>
/// One party restarts with an invalid certificate while a volume is in use. Each node has its own certificate (NODE.colo-agent). The status
/// reports the cause, no acknowledged write is lost, and fixing the Secret is enough, without a restart.
/// </summary>
public sealed class TlsTests(KubeApiServerFixture kube) : ClusterTest(kube)
{
    private readonly TempDirectory directory = new(onTmpfs: true);
    private readonly TestAuthority authority = new("cluster-ca");
    private readonly TestAuthority foreign = new("foreign-ca");

    protected override IReadOnlyList<string> Letters => [];

    public override async ValueTask InitializeAsync()
    {
        await base.InitializeAsync();
        foreach (string letter in new[] { "a", "b" })
        {
            await authority.MountAsync(SecretOf(Cluster.Node(letter)), $"{Cluster.Node(letter)}.colo-agent");
        }

        await authority.MountAsync(SecretOf("operator"), TestAuthority.OperatorName);
    }

    [Fact, Trait("Run", "rare")]
    public Task A_foreign_certificate_and_that_of_another_node_are_named_and_cost_no_write() =>
        An_agents_bad_certificate_is_named_and_costs_no_write("foreign", "another node");

    /// <summary>Two faults share a cluster. Four would reach the limit on a volume's Events.</summary>
    [Theory, Trait("Run", "faults")]
    [InlineData("expired", "operator")]
    public async Task An_agents_bad_certificate_is_named_and_costs_no_write(params string[] names)
    {
        (string Fault, string Words)[] faults =
        [
            ("foreign", "is not signed by a trusted CA"),
            ("expired", "not now"),
            ("another node", "its certificate is for other.colo-agent, but must be for"),
            ("operator", "its certificate is for colo-operator, but must be for"),
        ];
        await Cluster.HostNodeAsync(Hosted.Agent, "a", TlsOf("a"));
        await Cluster.AddNodeAsync("b", TlsOf("b"));
        await HostSecureOperatorAsync();
        (_, string secondary) = await ProtectedVolumeAsync(WithPrimaryOn("a"));
        await using GuestWriter guest = StartGuest();
        await guest.WaitForWritesAsync(50, "a guest writes");

        foreach ((string fault, string words) in names.Select(name => faults.Single(f => f.Fault == name)))
        {
            int events = await UnreachableEventsAsync();
            AgentUnderTest agent = Cluster.Agents[secondary];
            await agent.KillAsync();
            await (fault == "foreign" ? foreign : authority).MountAsync(
                SecretOf(secondary),
                fault switch
                {
                    "another node" => "other.colo-agent",
                    "operator" => TestAuthority.OperatorName,
                    _ => $"{secondary}.colo-agent",
                },
                expired: fault == "expired");
            agent.Host = fault == names[^1] ? Hosted.Agent : null;
            agent.Launch();
            await ToldAsync(secondary, words);
            await Eventually.TrueAsync(async () => await UnreachableEventsAsync() > events, $"{fault}: a new Event reports it");
            await guest.WaitForWritesAsync(50, "the guest goes on at its primary");

            await authority.MountAsync(SecretOf(secondary), $"{secondary}.colo-agent");
            await ProtectedAgainAsync();
            await guest.WaitForWritesAsync(50, "and with two copies again");
            (await Cluster.StatusAsync("v", "term")).ShouldBe("1");
            await guest.VerifyAsync();
            guest.Resume();
        }
    }

    [Fact, Trait("Run", "faults")]
    public async Task The_operators_bad_certificate_is_named_and_costs_no_write()
    {
        (string Fault, string Words)[] faults =
        [
            ("foreign", "is not signed by a trusted CA"),
            ("expired", "this program's own certificate (CN=colo-operator) is valid from"),
            ("agent", "must be for colo-operator"),
        ];
        await Cluster.HostNodeAsync(Hosted.Agent, "a", TlsOf("a"));
        await Cluster.HostNodeAsync(Hosted.Agent, "b", TlsOf("b"));
        MortalOperator running = await HostSecureOperatorAsync();
        (string primary, _) = await ProtectedVolumeAsync();
        await using GuestWriter guest = StartGuest();
        await guest.WaitForWritesAsync(50, "a guest writes");

        foreach ((string fault, string words) in faults)
        {
            int events = await UnreachableEventsAsync();
            await running.DisposeAsync();
            await (fault == "foreign" ? foreign : authority).MountAsync(
                SecretOf("operator"), fault == "agent" ? $"{primary}.colo-agent" : TestAuthority.OperatorName, expired: fault == "expired");
            running = await HostSecureOperatorAsync();
            await ToldAsync(primary, words);
            await Eventually.TrueAsync(async () => await UnreachableEventsAsync() > events, $"{fault}: a new Event reports it");
            await guest.WaitForWritesAsync(50, "the guest does not notice");

            await authority.MountAsync(SecretOf("operator"), TestAuthority.OperatorName);
            await ProtectedAgainAsync();
            (await Cluster.StatusAsync("v", "term")).ShouldBe("1");
            (await Cluster.EventsAsync("v")).ShouldNotContain("FailedOver");
            await guest.VerifyAsync();
            guest.Resume();
        }
    }

    public override async ValueTask DisposeAsync()
    {
        await base.DisposeAsync();
        authority.Dispose();
        foreign.Dispose();
        directory.Dispose();
        GC.SuppressFinalize(this);
    }

    private async Task ProtectedAgainAsync()
    {
        await Cluster.PhaseAsync("v", "Protected");
        await Eventually.TrueAsync(
            async () => await Cluster.ConditionAsync("v", "Protected") == "True"
                && await Cluster.ConditionAsync("v", "Protected", "reason") != "AgentUnreachable",
            "the condition holds again");
    }

    private async Task<int> UnreachableEventsAsync()
    {
        KubeAnswer events = await Cluster.Server.SendAsync(
            HttpMethod.Get, $"/api/v1/namespaces/{Cluster.Namespace}/events?fieldSelector=reason%3DAgentUnreachable");
        return events.Body["items"]!.AsArray().Sum(e => (int)e!["count"]!);
    }

    private string SecretOf(string who) => directory.File(who);

    private string[] TlsOf(string letter) => ["--tls-directory", SecretOf(Cluster.Node(letter)), "--tls-node-names-required", "true"];

    private Task<MortalOperator> HostSecureOperatorAsync() => HostOperatorAsync(
        $"--tls-certificate-file={SecretOf("operator")}/tls.crt", $"--tls-key-file={SecretOf("operator")}/tls.key",
        $"--tls-ca-file={SecretOf("operator")}/ca.crt", "--tls-node-names-required=true");

    /// <summary>The condition names the cause and the node.</summary>
    private async Task ToldAsync(string node, string words)
    {
        string seen = "";
        try
        {
            await Eventually.TrueAsync(
                async () =>
                {
                    seen = $"{await Cluster.ConditionAsync("v", "Protected")} {await Cluster.ConditionAsync("v", "Protected", "reason")}: "
                        + await Cluster.ConditionAsync("v", "Protected", "message");
                    return seen.Contains(words, StringComparison.Ordinal) && seen.Contains(node, StringComparison.Ordinal)
                        && seen.Contains(" AgentUnreachable: ", StringComparison.Ordinal);
                },
                $"the condition says '{words}' of {node}");
        }
        catch (TimeoutException e)
        {
            throw new TimeoutException($"{e.Message}; it says {seen}", e);
        }

        Say(seen);
    }
}
