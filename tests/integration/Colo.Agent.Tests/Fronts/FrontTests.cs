using System.Security.Cryptography.X509Certificates;
using Colo.Agent.Volumes;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Fronts;
using Colo.Nbd.Client;
using Colo.Testing;
using Colo.Testing.Tls;
using static Colo.Agent.Tests.AgentPair;

namespace Colo.Agent.Tests.Fronts;

/// <summary>Fronts and the primary's check of consumers, on real agents with TLS.</summary>
public sealed class FrontTests(FrontNodes nodes) : IClassFixture<FrontNodes>
{
    private const int Writes = 100;

    [Fact]
    public Task Writes_survive_switchovers_a_kill_and_a_failover_to_the_fronts_node() =>
        Writes_survive_switchovers_a_kill_and_a_failover_without_an_error("x", "a");

    [Theory, Trait("Run", "faults")]
    [InlineData("a", "x")]
    [InlineData("a", "b")]
    public async Task Writes_survive_switchovers_a_kill_and_a_failover_without_an_error(string primary, string secondary)
    {
        string uid = await nodes.CreateAsync(primary, secondary);
        await using IVolumeFront front = await nodes.OpenGrantedAsync("x", uid);
        await using FrontGuest guest = await FrontGuest.StartAsync(front);
        await guest.Writer.WaitForWritesAsync(Writes);
        do
        {
            await nodes.SwitchOverAsync(uid);
            await guest.Writer.WaitForWritesAsync(Writes, "writes after a switchover");
        }
        while (nodes.Record(uid).Primary != "a");

        await nodes.A.KillAsync();
        await nodes.A.StartAsync();
        await guest.Writer.WaitForWritesAsync(Writes, "writes after a restart of the primary");

        await nodes.A.KillAsync();
        await nodes.FailOverAsync(uid);
        await guest.Writer.WaitForWritesAsync(Writes, "writes after a failover");
        await guest.Writer.VerifyAsync();
    }

    [Fact]
    public async Task A_front_leaves_a_frozen_primary_when_the_record_names_another()
    {
        string uid = await nodes.CreateAsync("a", "b");
        await using IVolumeFront front = await nodes.OpenGrantedAsync("x", uid);
        await using FrontGuest guest = await FrontGuest.StartAsync(front);
        await guest.Writer.WaitForWritesAsync(Writes);

        await nodes.A.SignalAsync("STOP");
        try
        {
            await nodes.FailOverAsync(uid);
            await guest.Writer.WaitForWritesAsync(Writes, "writes while the former primary is frozen");
        }
        finally
        {
            await nodes.A.SignalAsync("CONT");
        }

        await Eventually.TrueAsync(async () => (await nodes.A.StatusAsync(uid)).State == ReplicaState.Fenced, "a is fenced");
        await guest.Writer.VerifyAsync();
    }

    [Fact]
    public async Task A_late_write_of_a_revoked_consumer_does_not_overwrite_its_successor()
    {
        string uid = await nodes.CreateAsync("b", "a");
        await using IVolumeFront former = await nodes.OpenGrantedAsync("y", uid);
        nodes.FromYToB.HoldBack();
        Task<BlockStatus> late = former.FillAsync(0xaa);

        await using IVolumeFront successor = await nodes.OpenGrantedAsync("x", uid);
        (await successor.FillAsync(0xbb)).ShouldBe(BlockStatus.Ok);
        (await late).ShouldBe(BlockStatus.IoError);
        await nodes.FromYToB.DeliverLateAsync();

        await successor.ShouldHoldAsync(0xbb);
        former.IsRevoked.ShouldBeTrue();
        (await nodes.User("y").ReportOfAsync(uid)).ShouldBeNull();
    }

    [Fact]
    public async Task The_next_primary_refuses_a_revoked_consumer_although_a_restored_record_names_it()
    {
        string uid = await nodes.CreateAsync("b", "x");
        VolumeConsumer revoked = nodes.Change(uid, r => r with { Consumers = [new("a", r.Revision + 1, ConsumerAccess.Exclusive)] })
            .Consumers[0];
        await (await nodes.OpenGrantedAsync("y", uid)).DisposeAsync();
        long successor = nodes.Record(uid).Consumers[0].Token;

        VolumeStatus secondary = (await nodes.Client("x").StatusAsync(new StatusRequest { Uid = uid })).Volumes.Single();
        secondary.RecordRevision.ShouldBeGreaterThanOrEqualTo(successor, "the control plane must notice a restore");
        nodes.Change(uid, r => r with { Consumers = [revoked] });
        await nodes.FailOverAsync(uid);

        Volumes.ConsumerGate gate = nodes.User("x").Service<Volumes.ConsumerGates>().Of(uid);
        FrontTarget late = new(uid, "x", 2, revoked.Node, revoked.Token);
        (await Should.ThrowAsync<IOException>(() => gate.OpenRemoteAsync(late, CancellationToken.None)))
            .Message.ShouldContain("has a successor");
    }

    [Fact]
    public async Task A_late_write_of_a_former_connection_does_not_overwrite_the_resumed_front()
    {
        string uid = await nodes.CreateAsync("b", "a");
        IVolumeFront former = await nodes.OpenGrantedAsync("y", uid);
        nodes.FromYToB.HoldBack();
        Task<BlockStatus> late = former.FillAsync(0xaa);
        await former.DisposeAsync();
        (await late).ShouldBe(BlockStatus.Shutdown);

        await using IVolumeFront resumed = nodes.Open("y", uid, token: await former.Granted);
        (await nodes.User("y").ReportOfAsync(uid)).ShouldNotBeNull().Token.ShouldBe(await former.Granted);
        (await resumed.FillAsync(0xbb)).ShouldBe(BlockStatus.Ok);
        await nodes.FromYToB.DeliverLateAsync();

        await resumed.ShouldHoldAsync(0xbb);
    }

    [Fact]
    public async Task A_revoked_consumer_on_the_primarys_node_writes_nothing_after_its_successor_has_begun()
    {
        string uid = await nodes.CreateAsync("x", "a");
        await using IVolumeFront former = await nodes.OpenGrantedAsync("x", uid);
        (await former.FillAsync(0xaa)).ShouldBe(BlockStatus.Ok);

        await using IVolumeFront successor = await nodes.OpenGrantedAsync("y", uid);
        (await successor.FillAsync(0xbb)).ShouldBe(BlockStatus.Ok);

        (await former.FillAsync(0xcc)).ShouldBe(BlockStatus.IoError);
        await successor.ShouldHoldAsync(0xbb);
    }

    [Fact]
    public async Task Two_shared_consumers_see_each_others_writes_also_after_a_failover()
    {
        string uid = await nodes.CreateAsync("a", "x");
        await using IVolumeFront source = await nodes.OpenGrantedAsync("x", uid, ConsumerAccess.Shared);
        await using IVolumeFront target = await nodes.OpenGrantedAsync("y", uid, ConsumerAccess.Shared);
        await using FrontGuest guest = await FrontGuest.StartAsync(source);
        await guest.Writer.WaitForWritesAsync(Writes);

        await nodes.A.KillAsync();
        await nodes.FailOverAsync(uid);
        await guest.Writer.WaitForWritesAsync(Writes);
        await guest.Writer.PauseAsync();
        await using FrontGuest migrated = await FrontGuest.StartAsync(target, guest.Writer.Journal);
        await migrated.Writer.WaitForWritesAsync(Writes);

        await migrated.Writer.VerifyAsync();
        (await guest.Writer.Journal.VerifyAsync(source)).EnsureSuccess();
    }

    [Theory]
    [InlineData("a")]
    [InlineData("x")]
    public async Task A_revoked_shared_consumer_writes_nothing_after_the_other_has_confirmed_its_grant(string primary)
    {
        string uid = await nodes.CreateAsync(primary, "b");
        await using IVolumeFront lost = await nodes.OpenGrantedAsync("y", uid, ConsumerAccess.Shared);
        await using IVolumeFront other = await nodes.OpenGrantedAsync("x", uid, ConsumerAccess.Shared);
        (await other.ConfirmGrantAsync(CancellationToken.None)).ShouldBe("y");

        nodes.Change(uid, r => r with { Consumers = [r.ConsumerOn("x")!] });
        (await other.ConfirmGrantAsync(CancellationToken.None).WaitAsync(TimeSpan.FromMinutes(1))).ShouldBeNull();
        (await other.FillAsync(0xbb)).ShouldBe(BlockStatus.Ok);

        (await lost.FillAsync(0xaa)).ShouldBe(BlockStatus.IoError);
        await other.ShouldHoldAsync(0xbb);
    }

    [Fact]
    public async Task An_idle_front_notices_its_revocation_before_a_further_pod_uses_it()
    {
        string uid = await nodes.CreateAsync("a", "b");
        await using IVolumeFront front = await nodes.OpenGrantedAsync("x", uid);
        nodes.Change(uid, r => r with { Consumers = [] });

        await front.ConfirmGrantAsync(CancellationToken.None);

        front.IsRevoked.ShouldBeTrue();
    }

    [Fact]
    public async Task The_primary_admits_only_the_named_node_with_its_token_and_its_certificate_also_after_a_restart()
    {
        string uid = await nodes.CreateAsync("a", "b");
        long revoked = Grant("y");
        long token = Grant("x");
        await nodes.A.KillAsync();
        await nodes.A.StartAsync();

        await Eventually.TrueAsync(async () => await RefusalAsync("x", $"x/{token}") is null, "the consumer is admitted");
        (await RefusalAsync("y", $"x/{token}")).ShouldNotBeNull().ShouldContain("its certificate is for y.colo-agent");
        (await RefusalAsync("y", $"y/{revoked}")).ShouldNotBeNull().ShouldContain("the record has no consumer y");
        (await RefusalAsync("x", $"x/{revoked}")).ShouldNotBeNull().ShouldContain("the record has no consumer x");

        long Grant(string node) =>
            nodes.Change(uid, r => r with { Consumers = [new(node, r.Revision + 1, ConsumerAccess.Exclusive)] }).Revision;

        async Task<string?> RefusalAsync(string certified, string claim)
        {
            using X509Certificate2 certificate = nodes.Authority.Issue($"{certified}.{TestAuthority.AgentName}");
            using X509Certificate2 authority = X509Certificate2.CreateFromPem(nodes.Authority.Pem);
            try
            {
                await using NbdClientDevice disk = await NbdClient.ConnectAsync(new NbdClientOptions
                {
                    Endpoint = NbdEndpoint.Parse($"nbds://{nodes.A.ReplicationAddress}/front/{uid}/1/{claim}"),
                    Tls = new() { TrustedAuthorities = [authority], ClientCertificate = certificate, VerifyServerName = false },
                });
                return null;
            }
            catch (NbdClientException e)
            {
                return e.Message;
            }
        }
    }

    [Fact]
    public async Task Plain_guests_are_cut_off_and_refused_while_the_record_names_a_consumer()
    {
        string uid = await nodes.CreateAsync("a", "b");
        await using GuestWriter plain = GuestWriter.Start(nodes.A.GuestUri(uid), new() { Reconnect = false });
        await plain.WaitForWritesAsync(1);

        await using IVolumeFront front = await nodes.OpenGrantedAsync("x", uid);
        (await front.FillAsync(0xaa)).ShouldBe(BlockStatus.Ok);
        await plain.WaitForFailureAsync();
        (await Should.ThrowAsync<NbdClientException>(() => NbdClient.ConnectAsync(nodes.A.GuestUri(uid))))
            .Message.ShouldContain("in use as a block device on x");

        nodes.Change(uid, r => r with { Consumers = [] });

        // This process is the guest that was cut off, and the pod has changed its disk. Only another process is a new guest.
        await using NbdClientDevice former = await NbdClient.ConnectAsync(nodes.A.GuestUri(uid));
        (await front.FillAsync(0xbb)).ShouldBe(BlockStatus.IoError);
        (await former.FillAsync(0xcc)).ShouldBe(BlockStatus.IoError);
        await Guest.ExpectAsync(nodes.A.GuestUri(uid), 0xaa, "0", "4k");
    }

    [Fact]
    public async Task The_open_connection_of_a_revoked_consumer_does_not_block_a_clone()
    {
        string uid = await nodes.CreateAsync("x", "b");
        long token = nodes.Change(uid, r => r with { Consumers = [new("y", r.Revision + 1, ConsumerAccess.Exclusive)] }).Revision;
        ConsumerGate gate = nodes.User("x").Gates.Of(uid);

        // A front would read the record and leave. A frozen node does not.
        await using PrimaryLink frozen = await gate.OpenLocalAsync(new FrontTarget(uid, "x", 1, "y", token), CancellationToken.None);
        (await gate.RefusalOfCopyAsync(CancellationToken.None)).ShouldNotBeNull();

        nodes.Change(uid, r => r with { Consumers = [] });

        await Eventually.TrueAsync(async () => await gate.RefusalOfCopyAsync(CancellationToken.None) is null, "the volume may be copied");
        frozen.HasEnded.ShouldBeTrue();
    }

    [Fact]
    public async Task A_node_opens_no_more_fronts_than_the_operator_accepts()
    {
        IVolumeFront[] fronts = [.. Enumerable.Range(0, NodeStatus.MaxFronts).Select(i => nodes.Open("x", $"many-{i}"))];
        try
        {
            Should.Throw<TooManyFrontsException>(() => nodes.Open("x", "one-more")).Message.ShouldContain("256 volumes");
            await fronts[0].DisposeAsync();
            fronts[0] = nodes.Open("x", "one-more");
        }
        finally
        {
            await Task.WhenAll(fronts.Select(front => front.DisposeAsync().AsTask()));
        }
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_forced_failover_fails_the_front_for_good()
    {
        string uid = await nodes.CreateAsync("a", "b");
        await using IVolumeFront front = await nodes.OpenGrantedAsync("x", uid);
        await nodes.A.KillAsync();
        Task<BlockStatus> waiting = front.FillAsync(0xaa);

        await nodes.FailOverAsync(uid, isForced: true);

        (await waiting).ShouldBe(BlockStatus.IoError);
        front.Obstacle.ShouldNotBeNull().ShouldContain("Recreate the pod");
    }

    [Theory, Trait("Run", "rare")]
    [InlineData(false, false, BlockStatus.IoError)]
    [InlineData(false, true, BlockStatus.Ok)]
    [InlineData(true, false, BlockStatus.Ok)]
    public async Task A_primary_that_lost_its_cache_fails_the_front_only_if_no_copy_has_its_writes(
        bool hasSecondary, bool isFlushed, BlockStatus expected)
    {
        string uid = await nodes.CreateAsync("a", "b");
        if (!hasSecondary)
        {
            await nodes.A.Client.DetachSecondaryAsync(new DetachSecondaryRequest { Volume = Ref(uid, 1) });
        }

        await using IVolumeFront front = await nodes.OpenGrantedAsync("x", uid);
        (await front.FillAsync(0xaa)).ShouldBe(BlockStatus.Ok);
        (isFlushed ? await front.FlushAsync().BoundedAsync() : BlockStatus.Ok).ShouldBe(BlockStatus.Ok);
        string life = (await nodes.A.StatusAsync(uid)).Generation;

        await nodes.LoseCacheOfAAsync(uid);

        (await front.FlushAsync().BoundedAsync()).ShouldBe(expected);
        (await nodes.A.StatusAsync(uid)).Generation.ShouldNotBe(life);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_front_continues_if_the_primary_recovers_its_lost_cache_only_after_a_second_open()
    {
        string uid = await nodes.CreateAsync("a", "b");
        await using IVolumeFront front = await nodes.OpenGrantedAsync("x", uid);
        (await front.FillAsync(0xaa)).ShouldBe(BlockStatus.Ok);
        await nodes.A.KillAsync();
        await nodes.B.KillAsync();
        await nodes.LoseCacheOfAAsync(uid);

        await nodes.A.KillAsync();
        await nodes.B.StartAsync();
        await nodes.A.StartAsync();

        (await front.FlushAsync().BoundedAsync()).ShouldBe(BlockStatus.Ok);
        await front.ShouldHoldAsync(0xaa);
    }

    [Theory, Trait("Run", "rare")]
    [InlineData(false, false, BlockStatus.IoError)]
    [InlineData(false, true, BlockStatus.Ok)]
    [InlineData(true, false, BlockStatus.Ok)]
    public async Task A_front_that_misses_a_lost_cache_and_a_switchover_fails_only_if_no_copy_has_its_writes(
        bool hasSecondary, bool writesAfterTheLoss, BlockStatus expected)
    {
        string uid = await nodes.CreateAsync("a", "b");
        if (!hasSecondary)
        {
            await nodes.A.Client.DetachSecondaryAsync(new DetachSecondaryRequest { Volume = Ref(uid, 1) });
        }

        await (writesAfterTheLoss ? nodes.LoseCacheOfAAsync(uid) : Task.CompletedTask);
        IVolumeFront former = await nodes.OpenGrantedAsync("x", uid);
        (await former.FillAsync(0xaa)).ShouldBe(BlockStatus.Ok);
        await former.DisposeAsync();

        await (writesAfterTheLoss ? Task.CompletedTask : nodes.LoseCacheOfAAsync(uid));
        await (hasSecondary ? Task.CompletedTask : nodes.AttachAsync(uid));
        await Eventually.TrueAsync(async () => await nodes.A.StatusAsync(uid) is { Connected: true, Resync: null }, "all is copied");
        await nodes.SwitchOverAsync(uid);

        await using IVolumeFront resumed = nodes.Open("x", uid, token: await former.Granted);
        (await resumed.FlushAsync().BoundedAsync()).ShouldBe(expected);
    }

    [Theory]
    [InlineData("x")]
    [InlineData("a")]
    public async Task A_front_passes_every_kind_of_request_and_counts_as_a_guest(string primary)
    {
        string uid = await nodes.CreateAsync(primary, "b");
        await using IVolumeFront front = await nodes.OpenGrantedAsync("x", uid);
        List<BlockExtent> extents = [];

        (await front.FillAsync(0xaa)).ShouldBe(BlockStatus.Ok);
        (await front.GetExtentsAsync(new(0, SizeBytes), extents).BoundedAsync()).ShouldBe(BlockStatus.Ok);
        (await front.WriteZeroesAsync(new(0, 4096)).BoundedAsync()).ShouldBe(BlockStatus.Ok);
        (await front.DiscardAsync(new(4096, 4096)).BoundedAsync()).ShouldBe(BlockStatus.Ok);
        await front.ShouldHoldAsync(0);

        extents.Select(e => e.Kind).ShouldBe([ExtentKind.Data, ExtentKind.Hole | ExtentKind.Zero]);
        await Eventually.TrueAsync(
            async () => (await nodes.Client(primary).StatusAsync(new StatusRequest { Uid = uid })).Volumes[0].Io
                is { Write.Bytes: 4096, Read.Bytes: 4096, Zero.Requests: 1, Discard.Requests: 1 },
            "the primary has counted the requests");
        (await Should.ThrowAsync<Grpc.Core.RpcException>(
            nodes.Client(primary).DeleteAsync(new DeleteRequest { Volume = Ref(uid, 1) }).ResponseAsync))
            .Status.Detail.ShouldContain("serves a guest");
    }
}
