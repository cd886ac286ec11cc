using Colo.Contracts;
using Colo.Testing;
using Colo.Testing.Kube;
using Grpc.Core;
using static Colo.Agent.Tests.AgentPair;

namespace Colo.Agent.Tests.Cluster;

/// <summary>Two agents whose records are objects of a real API server.</summary>
[Collection(typeof(FirstApiServer))]
public sealed class ClusterTests(KubeApiServerFixture kube)
{
    private static readonly CancellationToken None = CancellationToken.None;

    [Fact]
    public async Task The_record_is_kept_in_the_objects_status_from_start_to_failover()
    {
        await using ClusterPair pair = await ClusterPair.StartAsync(kube.Server, await kube.NewNamespaceAsync(), hosted: "b");
        string uid = await pair.CreateAsync("disk");
        VolumeRecordObject record = pair.Record("disk", uid);
        VolumeRecord inSync = (await record.ReadAsync(None)).ShouldNotBeNull();
        inSync.SecondaryState.ShouldBe(SecondaryState.InSync);
        (await pair.A.StatusAsync(uid)).RecordRevision.ShouldBe(inSync.Revision);
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x11, "0", "1M");

        // The primary's node dies. The test changes the record and promotes the secondary.
        await pair.A.KillAsync();
        VolumeRecord next = inSync with { Term = 2, Primary = "b", Secondary = "a", SecondaryState = SecondaryState.Stale };
        await Should.ThrowAsync<RpcException>(async () => await StopAsync(pair.B, uid, 2));
        (await record.TryReplaceAsync(inSync, next, None)).Done.ShouldBeTrue();
        await StopAsync(pair.B, uid, 2);
        await Guest.ExpectAsync(pair.B.GuestUri(uid), 0x11, "0", "1M");
        await Guest.WriteAsync(pair.B.GuestUri(uid), 0x22, "0", "64k");

        // The former primary comes back, reads the record, and passes its guests on to the new one.
        pair.A.Host = Hosted.Agent;
        await pair.A.StartAsync();
        await Eventually.TrueAsync(
            async () => (await pair.A.StatusAsync(uid)).State == ReplicaState.Fenced, "the former primary is fenced");
        (await pair.A.StatusAsync(uid)).Fault.ShouldNotBeEmpty();
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x23, "0", "4k");
        await Guest.ExpectDiskAsync(pair.B.DiskPath(uid), 0x23, "0", "4k");
        await Guest.ExpectDiskAsync(pair.A.DiskPath(uid), 0x11, "0", "4k");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_primary_that_restarts_queries_the_API_server_and_attaches_again_without_a_copy()
    {
        await using ClusterPair pair = await ClusterPair.StartAsync(kube.Server, await kube.NewNamespaceAsync(), hosted: "b");
        string uid = await pair.CreateAsync("disk");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x33, "0", "1M");
        (await pair.A.TerminateAsync()).ShouldBe(0);
        pair.A.Host = Hosted.Agent;
        await pair.A.StartAsync();
        await Eventually.TrueAsync(
            async () => await pair.A.StatusAsync(uid) is { Connected: true, SecondaryState: SecondaryState.InSync, Resync: null },
            "attached again");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x34, "64k", "64k");
        await pair.A.Client.CheckpointAsync(new CheckpointRequest { Volume = Ref(uid, 1) });
        await Guest.ExpectAsync(pair.B.VmViewUri(uid), 0x34, "64k", "64k");
    }

    [Fact]
    public async Task An_agent_without_Kubernetes_rejects_a_record_in_Kubernetes()
    {
        using TempDirectory directory = new(onTmpfs: true);
        await using AgentUnderTest agent = await Hosted.StartAgentAsync("a", directory.Path, directory.File("arb"));
        PrepareRequest request = Request("v", 1, Role.Primary);
        request.Arbiter = new() { Kubernetes = true };
        RpcException refused = await Should.ThrowAsync<RpcException>(async () => await agent.Client.PrepareAsync(request));
        refused.StatusCode.ShouldBe(StatusCode.InvalidArgument);
        refused.Status.Detail.ShouldContain("--kubernetes");
    }

    [Fact]
    public async Task An_agent_in_a_cluster_rejects_a_record_in_a_file()
    {
        await using ClusterPair pair = await ClusterPair.StartOnlyAAsync(kube.Server, await kube.NewNamespaceAsync(), hosted: "a");
        using TempDirectory elsewhere = new();
        PrepareRequest request = pair.Request("disk", "v", 1, Role.Primary);
        request.Arbiter = new() { Directory = elsewhere.Path };
        RpcException refused = await Should.ThrowAsync<RpcException>(async () => await pair.A.Client.PrepareAsync(request));
        refused.StatusCode.ShouldBe(StatusCode.InvalidArgument);
        refused.Status.Detail.ShouldStartWith("arbiter.kubernetes: expected true");
    }

    [Fact]
    public async Task During_an_API_outage_a_healthy_pair_keeps_writing_and_a_lost_secondary_holds_writes()
    {
        await using ClusterPair pair = await ClusterPair.StartAsync(kube.Server, await kube.NewNamespaceAsync(), hosted: "a");
        string uid = await pair.CreateAsync("disk");
        string guest = pair.A.GuestUri(uid);
        await using GuestWriter writer = GuestWriter.Start(
            guest, new() { Reconnect = false, ThinkTime = TimeSpan.FromMilliseconds(2) }, new WriteJournal(slots: 4096));
        await writer.WaitForWritesAsync(1);
        await kube.Server.StopAsync();
        await writer.WaitForWritesAsync(50, "writes while the API server is away and both replicas are healthy");
        await Eventually.TrueAsync(
            async () => (await pair.A.ScrapeAsync()).Contains("colo_agent_lease_held{node=\"a\"} 0", StringComparison.Ordinal),
            "the lease is not renewed, and that is seen");
        await writer.WaitForWritesAsync(50, "writes go on after it was noticed");

        await pair.B.KillAsync();
        await Eventually.TrueAsync(async () => (await pair.A.StatusAsync(uid)).Suspended, "acknowledgements are held");
        VolumeStatus held = await pair.A.StatusAsync(uid);
        held.SuspendedReason.ShouldNotBeEmpty();
        long acknowledged = writer.Acknowledged;
        await Eventually.TrueAsync(
            () => Task.FromResult(pair.A.Log.Contains("the record is unavailable", StringComparison.Ordinal)), "the log says why");

        // At most the writes that were answered by both before the loss was seen.
        writer.Acknowledged.ShouldBeLessThanOrEqualTo(acknowledged + 1);

        await kube.Server.StartAgainAsync();
        await writer.WaitForWritesAsync(50, "writes go on when the API server is back");
        VolumeRecord record = (await pair.Record("disk", uid).ReadAsync(None)).ShouldNotBeNull();
        record.SecondaryState.ShouldBe(SecondaryState.Stale);
        record.Term.ShouldBe(1);
        (await pair.A.StatusAsync(uid)).State.ShouldBe(ReplicaState.Degraded);
        await Eventually.TrueAsync(
            async () => (await pair.A.ScrapeAsync()).Contains("colo_agent_lease_held{node=\"a\"} 1", StringComparison.Ordinal),
            "the lease is renewed again");
        await writer.VerifyAsync();
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_primary_that_starts_during_an_API_outage_holds_its_guest_until_the_outage_ends()
    {
        await using ClusterPair pair = await ClusterPair.StartAsync(kube.Server, await kube.NewNamespaceAsync(), hosted: "b");
        string uid = await pair.CreateAsync("disk");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 7, "0", "1M");
        await pair.A.KillAsync();
        await kube.Server.FreezeAsync();
        pair.A.Host = Hosted.Agent;
        await pair.A.StartAsync();
        VolumeStatus waiting = await pair.A.StatusAsync(uid);
        waiting.State.ShouldBe(ReplicaState.WaitingArbiter);
        Task read = Guest.ExpectAsync(pair.A.GuestUri(uid), 7, "0", "1M");
        read.IsCompleted.ShouldBeFalse();
        await kube.Server.ThawAsync();
        await read;
        await Eventually.TrueAsync(async () => (await pair.A.StatusAsync(uid)).Connected, "attached again");
    }

    private static async Task StopAsync(AgentUnderTest agent, string uid, long term) =>
        await agent.Client.StopAsync(new StopRequest { Volume = Ref(uid, term), Failover = true });
}
