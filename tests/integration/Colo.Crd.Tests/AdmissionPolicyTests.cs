using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Testing;
using Colo.Testing.Kube;
using k8s;

namespace Colo.Crd.Tests;

/// <summary>With config/admission, a stolen agent token cannot change a volume's primary or hide the failure of a node.</summary>
[Collection<WithAdmissionPolicies>]
public sealed class AdmissionPolicyTests(AdmissionPolicies policies)
{
    private static readonly CancellationToken None = CancellationToken.None;

    private readonly CrdFixture crd = policies.Crd;

    [Fact]
    public async Task Each_write_of_a_volumes_life_is_admitted()
    {
        (string space, string uid) = await NewVolumeAsync();
        using Writer control = new(crd, space, uid, null);
        using Writer a = new(crd, space, uid, "node-a");
        using Writer b = new(crd, space, uid, "node-b");

        // Creation: the operator names both nodes. The primary records initialized, and later InSync.
        string recordId = VolumeRecord.NewRecordId();
        (await control.Store.TryCreateAsync(new(uid, 1, "node-a", "node-b", SecondaryState.Syncing, recordId: recordId), None)).Done
            .ShouldBeTrue();
        await a.ChangeAsync(r => r with { Initialized = true });
        await a.ChangeAsync(r => r with { SecondaryState = SecondaryState.InSync });

        // The secondary is lost and joins again.
        await a.ChangeAsync(r => r with { SecondaryState = SecondaryState.Stale });
        await a.ChangeAsync(r => r with { SecondaryState = SecondaryState.Syncing });
        await a.ChangeAsync(r => r with { SecondaryState = SecondaryState.InSync });

        // A switchover, and a failover back.
        await control.ChangeAsync(TakenOver);
        await b.ChangeAsync(r => r with { SecondaryState = SecondaryState.InSync });
        await control.ChangeAsync(TakenOver);
        await a.ChangeAsync(r => r with { SecondaryState = SecondaryState.Syncing });

        // The other node is replaced.
        await control.ChangeAsync(r => r with { Secondary = "node-c", SecondaryState = SecondaryState.Syncing });
        await a.ChangeAsync(r => r with { SecondaryState = SecondaryState.InSync });

        (await control.Store.ReadAsync(None))
            .ShouldBe(new VolumeRecord(uid, 3, "node-a", "node-c", SecondaryState.InSync, 12, recordId, initialized: true));
    }

    /// <summary>Older versions wrote no record ID. The operator adds it while agents of both versions run.</summary>
    [Fact]
    public async Task The_writes_of_an_upgrade_are_admitted()
    {
        (string space, string uid) = await NewVolumeAsync();
        using Writer control = new(crd, space, uid, null);
        using Writer a = new(crd, space, uid, "node-a");
        (await control.Store.TryCreateAsync(new(uid, 1, "node-a", "node-b", SecondaryState.Syncing), None)).Done.ShouldBeTrue();
        await a.ChangeAsync(r => r with { SecondaryState = SecondaryState.InSync });
        await control.ChangeAsync(r => r with { RecordId = "r1", Initialized = true });
        await a.ChangeAsync(r => r with { SecondaryState = SecondaryState.Stale });

        (await control.Store.ReadAsync(None))
            .ShouldBe(new VolumeRecord(uid, 1, "node-a", "node-b", SecondaryState.Stale, 4, "r1", initialized: true));
    }

    /// <summary>The volume's primary is node-a, its secondary node-b, its term 5, its revision 7.</summary>
    [Theory]
    [InlineData(
        "node-b", "{'currentPrimary': 'node-b', 'currentSecondary': 'node-a', 'term': 6, 'recordRevision': 8}",
        "the agent of node-b cannot write the status of this volume: its primary is node-a")]
    [InlineData("node-b", "{'secondaryState': 'InSync', 'recordRevision': 8}", "its primary is node-a")]
    [InlineData("node-c", "{'secondaryState': 'Stale', 'recordRevision': 8}", "the agent of node-c cannot write")]
    [InlineData("node-a", "{'currentSecondary': 'node-c', 'recordRevision': 8}", "not add, remove or repeat a node")]
    [InlineData("node-a", "{'currentSecondary': null, 'recordRevision': 8}", "not add, remove or repeat a node")]
    [InlineData("node-a", "{'otherSecondaries': [{'node': 'node-c', 'state': 'Stale'}], 'recordRevision': 8}", "not add, remove or repeat")]
    [InlineData("node-a", "{'nextSecondary': 'node-c', 'recordRevision': 8}", "not nextSecondary")]
    [InlineData("node-a", "{'currentPrimary': 'node-c', 'recordRevision': 8}", "not currentPrimary")]
    [InlineData(
        "node-a", "{'currentPrimary': 'node-b', 'currentSecondary': 'node-a', 'recordRevision': 8}",
        "recordRevision, recordContent and recordFill only")]
    [InlineData("node-a", "{'term': 6, 'recordRevision': 8}", "not term")]
    [InlineData("node-a", "{'term': 4, 'recordRevision': 8}", "not term")]
    [InlineData("node-a", "{'term': null, 'recordRevision': 8}", "not term")]
    [InlineData("node-a", "{'recordId': 'r2', 'recordRevision': 8}", "not recordId")]
    [InlineData("node-a", "{'initialized': false, 'recordRevision': 8}", "not initialized")]
    [InlineData("node-a", "{'initialized': null, 'recordRevision': 8}", "not initialized")]
    [InlineData("node-a", "{'endpoint': {'uri': 'nbd://elsewhere/disk'}, 'recordRevision': 8}", "not endpoint")]
    [InlineData("node-a", "{'secondaryState': 'Stale', 'recordRevision': 6}", "recordRevision must rise by one")]
    [InlineData("node-a", "{'secondaryState': 'Stale', 'recordRevision': 9223372036854775807}", "recordRevision must rise by one")]
    [InlineData("node-a", "{'secondaryState': 'Stale'}", "recordRevision must rise by one")]
    [InlineData(
        "node-a",
        "{'recordContent': '8:aaaaaaaaaabbbbbbbbbbccccccccccddddddddddeeeeeeeeeeffffffffffgggggggggghhhhhhhhhhiiiii', 'recordRevision': 8}",
        "recordContent has at most 84 characters")]
    [InlineData("node-a", "null", "recordRevision, recordContent and recordFill only")]
    [InlineData(null, "{'secondaryState': 'Stale', 'recordRevision': 8}", "the token of this agent does not name its node")]
    public async Task An_agents_write_that_changes_more_than_the_state_of_its_own_secondary_is_refused(
        string? node, string status, string says)
    {
        (string space, _) = await NewVolumeAsync();
        (await crd.PatchAsync(space, "disk",
            """
            {"status": {"term": 5, "currentPrimary": "node-a", "currentSecondary": "node-b", "secondaryState": "InSync",
              "recordRevision": 7, "recordId": "r1", "initialized": true}}
            """,
            "/status")).IsSuccess.ShouldBeTrue();

        KubeAnswer answer = await crd.PatchAsync(space, "disk", $"{{\"status\": {status.Replace('\'', '"')}}}", "/status", Agent(node));

        ((int)answer.Code).ShouldBe(403, answer.Body.ToJsonString());
        answer.Body["message"]!.GetValue<string>().ShouldContain(says);
    }

    [Fact]
    public async Task A_primary_changes_the_states_and_the_order_of_three_secondaries()
    {
        (string space, string uid) = await NewVolumeAsync();
        using Writer control = new(crd, space, uid, null);
        using Writer a = new(crd, space, uid, "node-a");
        (await control.Store.TryCreateAsync(new(uid, 1, "node-a", "node-b", SecondaryState.InSync, recordId: "r1"), None)).Done
            .ShouldBeTrue();

        // The entry of a move's target appears and disappears with its state.
        await control.ChangeAsync(r => r.WithAdded("node-c") with { NextSecondary = "node-c" });
        await a.ChangeAsync(r => r.WithState("node-c", SecondaryState.InSync));
        await a.ChangeAsync(r => r.WithState("node-c", SecondaryState.Syncing));
        await control.ChangeAsync(r => r.WithAdded("node-d") with { NextSecondary = "node-d" });
        await a.ChangeAsync(r => r.WithState("node-d", SecondaryState.InSync));
        await a.ChangeAsync(r => r.WithoutCandidates(except: "node-d"));

        (await control.Store.ReadAsync(None)).ShouldNotBeNull().Secondaries.ShouldBe(
            [new("node-d", SecondaryState.InSync), new("node-b", SecondaryState.Stale), new("node-c", SecondaryState.Syncing)]);
    }

    /// <summary>The secondaries are b and c, and one of them moves to d. A capital letter is a copy in sync.</summary>
    [Theory]
    [InlineData("B", "not add, remove or repeat a node")]
    [InlineData("Bd", "not add, remove or repeat a node")]
    [InlineData("BCe", "not add, remove or repeat a node")]
    [InlineData("BCa", "not add, remove or repeat a node")]
    [InlineData("BCc", "not add, remove or repeat a node")]
    [InlineData("BCb", "not add, remove or repeat a node")]
    [InlineData("bCd", "must be a copy in sync")]
    [InlineData("BCdd", "at most 2 items")]
    public async Task A_primary_cannot_change_the_nodes_of_its_secondaries(string after, string says)
    {
        (string space, _) = await NewVolumeAsync();
        (await crd.PatchAsync(space, "disk", Status("BCd", 7), "/status")).IsSuccess.ShouldBeTrue();

        KubeAnswer answer = await crd.PatchAsync(space, "disk", Status(after, 8), "/status", Agent("node-a"));

        answer.IsSuccess.ShouldBeFalse();
        answer.Body["message"]!.GetValue<string>().ShouldContain(says);

        static string Status(string copies, int revision)
        {
            var all = copies.Select(c => new { node = $"node-{char.ToLowerInvariant(c)}", state = c < 'a' ? "InSync" : "Stale" }).ToList();
            return JsonSerializer.Serialize(new
            {
                status = new
                {
                    term = 5, currentPrimary = "node-a", currentSecondary = all[0].node, secondaryState = all[0].state,
                    otherSecondaries = all.Skip(1), nextSecondary = "node-d", recordRevision = revision,
                },
            });
        }
    }

    [Fact]
    public async Task An_agent_changes_only_the_progress_of_a_pending_fill()
    {
        (string space, string uid) = await NewVolumeAsync();
        using Writer control = new(crd, space, uid, null);
        using Writer a = new(crd, space, uid, "node-a");
        (await control.Store.TryCreateAsync(new(uid, 1, "node-a", "node-b", SecondaryState.Syncing, recordId: "r1"), None)).Done
            .ShouldBeTrue();
        VolumeFill fill = new() { Source = "s", SourceUid = "mine" };
        async Task RefusedAsync(VolumeFill? next) =>
            (await Should.ThrowAsync<IOException>(() => a.ChangeAsync(r => r with { Fill = next }))).Message
                .ShouldContain("only the progress of a pending fill");

        await RefusedAsync(fill);
        await control.ChangeAsync(r => r with { Fill = fill });
        await RefusedAsync(null);
        await RefusedAsync(fill with { SourceUid = "theirs" });
        await RefusedAsync(fill with { Round = 1 });
        await RefusedAsync(fill with { Revert = SnapshotIdentity.IdOf(1) });
        await RefusedAsync(fill with { Version = new('v', 33) });
        await RefusedAsync(fill with { State = FillState.Complete });
        await a.ChangeAsync(r => r with { Fill = fill with { Version = VolumeFill.IdOf("v"), Bytes = 1L << 40 } });
        await a.ChangeAsync(r => r with { Fill = fill with { State = FillState.Copied } });
        await a.ChangeAsync(r => r with { Fill = fill });
        await control.ChangeAsync(r => r with { Fill = fill with { State = FillState.Complete } });
        await RefusedAsync(fill);
        await a.ChangeAsync(r => r with { SecondaryState = SecondaryState.Stale });

        VolumeFill revert = VolumeFill.Reverting(SnapshotIdentity.IdOf(1), 1);
        await control.ChangeAsync(r => r with { Fill = revert });
        await RefusedAsync(revert with { Revert = null });
        await a.ChangeAsync(r => r with { Fill = revert with { State = FillState.Copied } });
    }

    [Fact]
    public async Task An_agent_cannot_change_the_consumers()
    {
        (string space, string uid) = await NewVolumeAsync();
        using Writer control = new(crd, space, uid, null);
        using Writer a = new(crd, space, uid, "node-a");
        (await control.Store.TryCreateAsync(new(uid, 1, "node-a", "node-b", SecondaryState.Syncing, recordId: "r1"), None)).Done
            .ShouldBeTrue();
        VolumeConsumer granted = new("node-c", 2, ConsumerAccess.Shared);
        async Task RefusedAsync(params VolumeConsumer[] consumers) =>
            (await Should.ThrowAsync<IOException>(() => a.ChangeAsync(r => r with { Consumers = consumers }))).Message
                .ShouldContain("not consumers");

        await RefusedAsync(granted);
        await control.ChangeAsync(r => r with { Consumers = [granted] });
        await RefusedAsync();
        await RefusedAsync(granted with { Node = "node-a" });
        await RefusedAsync(granted, new("node-a", 3, ConsumerAccess.Shared));

        await a.ChangeAsync(r => r with { SecondaryState = SecondaryState.InSync });
        (await control.Store.ReadAsync(None)).ShouldNotBeNull().Consumers.ShouldBe([granted]);
    }

    [Fact]
    public async Task A_tenant_cannot_take_away_the_finalizers_that_keep_a_volume_until_its_copies_are_deleted()
    {
        (string space, _) = await NewVolumeAsync();
        KubeUser tenant = new("ann", "tenants", new Dictionary<string, string>());
        Task<KubeAnswer> Set(string finalizers, KubeUser? user) =>
            crd.PatchAsync(space, "disk", $$$"""{"metadata": {"finalizers": {{{finalizers}}}}}""", "", user);

        (await Set("""["colo.dev/operator", "colo.dev/node.a"]""", null)).IsSuccess.ShouldBeTrue();
        KubeAnswer refused = await Set("null", tenant);
        ((int)refused.Code).ShouldBe(403, refused.Body.ToJsonString());
        refused.Body["message"]!.GetValue<string>().ShouldContain("only the operator changes the finalizers");
        ((int)(await Set("""["colo.dev/operator", "colo.dev/node.a", "colo.dev/node.b"]""", tenant)).Code).ShouldBe(403);

        (await Set("""["colo.dev/operator", "colo.dev/node.a", "example.com/theirs"]""", tenant)).IsSuccess.ShouldBeTrue();
        (await Set("null", null)).IsSuccess.ShouldBeTrue();
    }

    [Fact]
    public async Task An_agent_writes_no_status_before_the_operator_has_chosen_a_primary()
    {
        (string space, _) = await NewVolumeAsync();
        KubeAnswer answer = await crd.PatchAsync(space, "disk",
            """{"status": {"term": 1, "currentPrimary": "node-a", "recordRevision": 1}}""", "/status", Agent("node-a"));
        ((int)answer.Code).ShouldBe(403, answer.Body.ToJsonString());
        answer.Body["message"]!.GetValue<string>().ShouldContain("its primary is not chosen yet");
    }

    [Fact]
    public async Task An_agent_writes_the_Lease_of_its_own_node_only()
    {
        Task<KubeAnswer> Create(string name, KubeUser? user) => crd.Server.SendAsync(
            HttpMethod.Post,
            "/apis/coordination.k8s.io/v1/namespaces/colo-system/leases",
            new JsonObject
            {
                ["apiVersion"] = "coordination.k8s.io/v1",
                ["kind"] = "Lease",
                ["metadata"] = new JsonObject { ["name"] = name },
            },
            user: user);

        await Eventually.TrueAsync(
            async () => (await Create("colo-agent-node-a", Agent("node-a"))).IsSuccess, "an agent creates its own Lease");
        KubeAnswer other = await Create("colo-agent-node-b", Agent("node-a"));
        ((int)other.Code).ShouldBe(403, other.Body.ToJsonString());
        other.Body["message"]!.GetValue<string>().ShouldContain("the agent of node-a may write the Lease colo-agent-node-a only");

        JsonObject owned = new()
        {
            ["metadata"] = new JsonObject
            {
                ["ownerReferences"] = new JsonArray(
                    new JsonObject { ["apiVersion"] = "v1", ["kind"] = "Node", ["name"] = new string('x', 200), ["uid"] = "u" }),
            },
        };
        KubeAnswer filled = await crd.Server.SendAsync(
            HttpMethod.Patch, "/apis/coordination.k8s.io/v1/namespaces/colo-system/leases/colo-agent-node-a", owned,
            "application/merge-patch+json", Agent("node-a"));
        ((int)filled.Code).ShouldBe(403, filled.Body.ToJsonString());
        filled.Body["message"]!.GetValue<string>().ShouldContain("no finalizers or owners");

        // A write to the leader's Lease would stop the leading operator.
        JsonObject take = new() { ["spec"] = new JsonObject { ["holderIdentity"] = "me" } };
        Task<KubeAnswer> Take(string name, KubeUser? user) => crd.Server.SendAsync(
            HttpMethod.Patch, $"/apis/coordination.k8s.io/v1/namespaces/colo-system/leases/{name}", take, "application/merge-patch+json",
            user);
        (await Create("colo-operator", null)).IsSuccess.ShouldBeTrue();
        ((int)(await Take("colo-operator", Agent("node-a"))).Code).ShouldBe(403);
        ((int)(await Take("colo-agent-node-a", Agent(null))).Code).ShouldBe(403);
        (await Take("colo-agent-node-a", Agent("node-a"))).IsSuccess.ShouldBeTrue();
        (await Take("colo-operator", null)).IsSuccess.ShouldBeTrue();

        take = new() { ["spec"] = new JsonObject { ["preferredHolder"] = new string('x', 10_000), ["strategy"] = "example.com/x" } };
        ((int)(await Take("colo-agent-node-a", Agent("node-a"))).Code).ShouldBe(403);
    }

    [Fact]
    public async Task An_agent_requests_small_certificates_of_its_own_signer_only()
    {
        int made = 0;
        Task<KubeAnswer> Request(string signer, int length, KubeUser? user, string prefix = "r") => crd.Server.SendAsync(
            HttpMethod.Post,
            "/apis/certificates.k8s.io/v1/certificatesigningrequests",
            new JsonObject
            {
                ["apiVersion"] = "certificates.k8s.io/v1",
                ["kind"] = "CertificateSigningRequest",
                ["metadata"] = new JsonObject { ["name"] = $"{prefix}{made++}" },
                ["spec"] = new JsonObject
                {
                    ["signerName"] = signer, ["request"] = SigningRequest(length), ["usages"] = new JsonArray("client auth"),
                },
            },
            user: user);

        await Eventually.TrueAsync(
            async () => (await Request("colo.dev/agent", 1000, Agent("node-a"))).IsSuccess, "an agent requests its certificate");

        // Kubernetes does not limit the name of a request, and a list puts it into the URL of the next page.
        KubeAnswer longName = await Request("colo.dev/agent", 1000, Agent("node-a"), prefix: new string('r', 64));
        ((int)longName.Code).ShouldBe(403, longName.Body.ToJsonString());

        foreach ((string signer, int length, string says) in new[]
        {
            ("kubernetes.io/kube-apiserver-client", 1000, "of the signer colo.dev/agent only"),
            ("colo.dev/agent", 8193, "at most 8192 characters"),
        })
        {
            KubeAnswer refused = await Request(signer, length, Agent("node-a"));
            ((int)refused.Code).ShouldBe(403, refused.Body.ToJsonString());
            refused.Body["message"]!.GetValue<string>().ShouldContain(says);
            (await Request(signer, length, null)).IsSuccess.ShouldBeTrue();
        }
    }

    /// <summary>A valid request, padded to at least this many characters of base64.</summary>
    private static string SigningRequest(int length)
    {
        using ECDsa key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        string pem = new CertificateRequest("CN=node-a", key, HashAlgorithmName.SHA256).CreateSigningRequestPem();
        return Convert.ToBase64String(Encoding.ASCII.GetBytes(pem.PadRight((length * 3 / 4) + 1, '\n')));
    }

    private static KubeUser Agent(string? node) => KubeUser.ServiceAccount("colo-system", "colo-operator-agent", node);

    private static VolumeRecord TakenOver(VolumeRecord record) =>
        record with
        {
            Term = record.Term + 1,
            Primary = record.Secondary,
            Secondary = record.Primary,
            SecondaryState = SecondaryState.Stale,
        };

    private async Task<(string Space, string Uid)> NewVolumeAsync()
    {
        string space = await crd.NewNamespaceAsync();
        KubeAnswer created = await crd.CreateAsync(space, Given.Volume("{'size': '1Gi'}"));
        created.IsSuccess.ShouldBeTrue(created.Body.ToJsonString());
        return (space, created.Body["metadata"]!["uid"]!.GetValue<string>());
    }

    /// <summary>Writes the record with the code of the agents and of the operator.</summary>
    private sealed class Writer : IDisposable
    {
        private readonly k8s.Kubernetes client;

        /// <param name="node">The agent's node, or null for the operator.</param>
        public Writer(CrdFixture crd, string space, string uid, string? node)
        {
            client = new(
                KubernetesClientConfiguration.BuildConfigFromConfigFile(crd.Server.AdminKubeconfig),
                node is null ? [] : [new Impersonation(Agent(node))]);
            Store = new(client, space, "disk", uid);
        }

        public VolumeRecordObject Store { get; }

        public async Task ChangeAsync(Func<VolumeRecord, VolumeRecord> change)
        {
            VolumeRecord current = (await Store.ReadAsync(None)).ShouldNotBeNull();
            (await Store.TryReplaceAsync(current, change(current), None)).Done.ShouldBeTrue();
        }

        public void Dispose() => client.Dispose();
    }

    private sealed class Impersonation(KubeUser user) : DelegatingHandler
    {
        protected override Task<HttpResponseMessage> SendAsync(HttpRequestMessage request, CancellationToken cancellationToken)
        {
            user.Impersonate(request.Headers);
            return base.SendAsync(request, cancellationToken);
        }
    }
}
