using System.Security.Cryptography.X509Certificates;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Fronts;
using Colo.Nbd.Client;
using Colo.Nbd.Server;
using Colo.Testing;
using static Colo.Agent.Tests.AgentPair;

namespace Colo.Agent.Tests.Fronts;

/// <summary>NBD guests that connect on any node, on real agents with TLS.</summary>
public sealed partial class GuestEndpointTests(FrontNodes nodes) : IClassFixture<FrontNodes>
{
    private const int Writes = 100;

    private static readonly GuestWriterOptions Load = new()
    {
        Workers = 8, Seed = 1, MaxSlotsPerWrite = 4, FuaRate = 0.05, FlushRate = 0.05, ReadBackRate = 0.2, Reconnect = false,
        ThinkTime = TimeSpan.FromMilliseconds(1),
    };

    [Theory]
    [InlineData("a", "b")]
    public async Task A_guest_keeps_its_connection_through_switchovers_a_kill_and_a_failover(string primary, string secondary)
    {
        string uid = await nodes.CreateAsync(primary, secondary);
        await using GuestWriter guest = GuestWriter.Start(UriOn("b", uid), Load);
        await guest.WaitForWritesAsync(Writes);
        do
        {
            await nodes.SwitchOverAsync(uid);
            await guest.WaitForWritesAsync(Writes, "writes after a switchover");
        }
        while (nodes.Record(uid).Primary != "a");

        await nodes.A.KillAsync();
        await nodes.A.StartAsync();
        await guest.WaitForWritesAsync(Writes, "writes after a restart of the primary");

        await nodes.A.KillAsync();
        await nodes.FailOverAsync(uid);
        await guest.WaitForWritesAsync(Writes, "writes after a failover");
        await guest.VerifyAsync();
    }

    [Fact, Trait("Run", "rare")]
    public Task A_guest_also_keeps_its_connection_if_the_other_node_begins_as_primary() =>
        A_guest_keeps_its_connection_through_switchovers_a_kill_and_a_failover("b", "a");

    [Theory]
    [InlineData("a", "b")]
    [InlineData("b", "a")]
    public async Task A_node_reports_a_guest_that_needs_its_replica_while_it_is_connected(string primary, string secondary)
    {
        string uid = await nodes.CreateAsync(primary, secondary);
        await using NbdClientDevice independent = await NbdClient.ConnectAsync(SharedUriOn("b", uid));
        (await IsReportedAsync()).ShouldBeFalse();

        await using (await NbdClient.ConnectAsync(UriOn(secondary, uid)))
        {
            await Eventually.TrueAsync(IsReportedAsync, "the guest is reported");
        }

        await Eventually.TrueAsync(async () => !await IsReportedAsync(), "the guest is no longer reported");

        async Task<bool> IsReportedAsync() =>
            (await (secondary == "a" ? nodes.A : nodes.B).Client.StatusAsync(new StatusRequest())).Node.GuestVolumes.Contains(uid);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_restarted_agent_reports_an_idle_guest_until_that_guest_has_written_and_left()
    {
        string uid = await nodes.CreateAsync("b", "a");
        await using NbdClientDevice idle = await NbdClient.ConnectAsync(UriOn("a", uid));
        await Eventually.TrueAsync(IsReportedAsync, "the guest is reported");

        await nodes.A.KillAsync();
        await nodes.A.StartAsync();

        (await IsReportedAsync()).ShouldBeTrue();
        await using (NbdClientDevice returned = await NbdClient.ConnectAsync(UriOn("a", uid)))
        {
            (await returned.FillAsync(0xaa)).ShouldBe(BlockStatus.Ok);
        }

        await Eventually.TrueAsync(async () => !await IsReportedAsync(), "the guest is no longer reported");

        async Task<bool> IsReportedAsync() => (await nodes.A.Client.StatusAsync(new StatusRequest())).Node.GuestVolumes.Contains(uid);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_guest_reaches_the_primary_after_its_agent_has_restarted_with_an_empty_pool()
    {
        string uid = await nodes.CreateAsync("b", "a");
        await nodes.A.KillAsync();
        Directory.Delete(Path.Combine(nodes.A.PoolDirectory, uid), recursive: true);
        await nodes.A.StartAsync();

        await using NbdClientDevice guest = await NbdClient.ConnectAsync(UriOn("a", uid));

        (await guest.FillAsync(0xaa)).ShouldBe(BlockStatus.Ok);
    }

    [Theory, Trait("Run", "rare")]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_guest_reaches_the_primary_after_its_agent_has_restarted_with_an_unreadable_replica(bool isSetAside)
    {
        string uid = await nodes.CreateAsync("b", "a");
        await nodes.A.KillAsync();
        await File.WriteAllTextAsync(Path.Combine(nodes.A.PoolDirectory, uid, "replica.state"), "damaged");
        await nodes.A.StartAsync();
        (await nodes.A.StatusAsync(uid)).State.ShouldBe(ReplicaState.Faulted);
        if (isSetAside)
        {
            await nodes.A.Client.DeleteAsync(new DeleteRequest { Volume = new() { Uid = uid, Term = 1 } });
        }

        await using NbdClientDevice guest = await NbdClient.ConnectAsync(UriOn("a", uid));

        (await guest.FillAsync(0xaa)).ShouldBe(BlockStatus.Ok);
        await guest.ShouldHoldAsync(0xaa);
    }

    [Fact]
    public async Task A_guest_leaves_a_frozen_primary_and_the_guest_of_that_primary_follows_when_it_wakes_up()
    {
        string uid = await nodes.CreateAsync("a", "b");
        await using NbdClientDevice ofFormer = await NbdClient.ConnectAsync(UriOn("a", uid));
        await using NbdClientDevice guest = await NbdClient.ConnectAsync(UriOn("b", uid));
        (await ofFormer.FillAsync(0xaa)).ShouldBe(BlockStatus.Ok);
        await guest.ShouldHoldAsync(0xaa);

        await nodes.A.SignalAsync("STOP");
        try
        {
            await nodes.FailOverAsync(uid);
            (await guest.FlushAsync().BoundedAsync()).ShouldBe(BlockStatus.Ok);
        }
        finally
        {
            await nodes.A.SignalAsync("CONT");
        }

        (await ofFormer.FillAsync(0xcc)).ShouldBe(BlockStatus.Ok);
        await guest.ShouldHoldAsync(0xcc);
    }

    [Fact]
    public async Task The_guest_of_a_frozen_primary_fails_instead_of_overwriting_its_successor()
    {
        string uid = await nodes.CreateAsync("a", "b");
        await using NbdClientDevice former = await NbdClient.ConnectAsync(UriOn("a", uid));
        (await former.FillAsync(0x11)).ShouldBe(BlockStatus.Ok);
        Task<BlockStatus> late;

        await nodes.A.SignalAsync("STOP");
        try
        {
            await nodes.FailOverAsync(uid);
            await using NbdClientDevice successor = await NbdClient.ConnectAsync(UriOn("b", uid));
            (await successor.FillAsync(0xbb)).ShouldBe(BlockStatus.Ok);
            late = former.FillAsync(0xaa);
        }
        finally
        {
            await nodes.A.SignalAsync("CONT");
        }

        (await late).ShouldBe(BlockStatus.IoError);
        (await former.FillAsync(0xcc)).ShouldBe(BlockStatus.IoError);
        await using NbdClientDevice reader = await NbdClient.ConnectAsync(UriOn("b", uid));
        await reader.ShouldHoldAsync(0xbb);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_frozen_guest_is_replaced_although_the_clock_of_the_primary_was_set_back()
    {
        await RestartAAsync(new("+2d"));
        string uid = await nodes.CreateAsync("a", "b");
        await using NbdClientDevice former = await NbdClient.ConnectAsync(UriOn("b", uid));
        (await former.FillAsync(0x11)).ShouldBe(BlockStatus.Ok);

        await nodes.B.SignalAsync("STOP");
        try
        {
            await RestartAAsync(clock: null);

            // Otherwise the write would wait for the whole peer timeout.
            await nodes.A.Client.DetachSecondaryAsync(new DetachSecondaryRequest { Volume = Ref(uid, 1) });
            await using NbdClientDevice successor = await NbdClient.ConnectAsync(UriOn("a", uid));
            (await successor.FillAsync(0xbb)).ShouldBe(BlockStatus.Ok);
        }
        finally
        {
            await nodes.B.SignalAsync("CONT");
        }

        (await former.FillAsync(0xaa)).ShouldBe(BlockStatus.IoError);

        async Task RestartAAsync(SkewedClock? clock)
        {
            await nodes.A.KillAsync();
            nodes.A.Clock = clock;
            await nodes.A.StartAsync();
        }
    }

    [Fact]
    public async Task A_guest_whose_ticket_is_newer_than_the_primarys_disk_must_not_continue()
    {
        string uid = await nodes.CreateAsync("x", "b");

        (await IsSupersededOnXAsync(uid, term: 1, guestNode: "b", new(Term: 1, Number: long.MaxValue))).ShouldBeTrue();
    }

    [Fact]
    public async Task An_agent_reports_that_its_guest_cannot_reach_the_primary_until_it_can()
    {
        string uid = await nodes.CreateAsync("a", "b");
        await using NbdClientDevice guest = await NbdClient.ConnectAsync(UriOn("b", uid));
        async Task<bool> IsReportedAsync() => (await nodes.B.Client.StatusAsync(new StatusRequest())).Node.UnreachableVolumes.Contains(uid);

        await nodes.A.KillAsync();
        await Eventually.TrueAsync(IsReportedAsync, "the agent reports the volume");
        await nodes.A.StartAsync();

        (await guest.FillAsync(0xaa)).ShouldBe(BlockStatus.Ok);
        (await IsReportedAsync()).ShouldBeFalse();
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_restarted_primary_remembers_that_the_guest_of_a_frozen_node_has_a_successor()
    {
        string uid = await nodes.CreateAsync("a", "b");
        await using NbdClientDevice former = await NbdClient.ConnectAsync(UriOn("b", uid));
        (await former.FillAsync(0x11)).ShouldBe(BlockStatus.Ok);

        await nodes.B.SignalAsync("STOP");
        try
        {
            // The write begins when the primary has stored the successor's ticket and given up the frozen secondary.
            await using NbdClientDevice successor = await NbdClient.ConnectAsync(UriOn("a", uid));
            Task<BlockStatus> write = successor.FillAsync(0xbb);
            await Eventually.TrueAsync(
                async () => (await Tool.RunAsync("od", "-An", "-tx1", "-N1", nodes.A.DiskPath(uid))).Output.Trim() == "bb",
                "the primary has the write");
            await nodes.A.KillAsync();
            await write;
            await nodes.A.StartAsync();
        }
        finally
        {
            await nodes.B.SignalAsync("CONT");
        }

        (await former.FillAsync(0xaa)).ShouldBe(BlockStatus.IoError);
    }

    [Theory, Trait("Run", "rare")]
    [InlineData(false)]
    [InlineData(true)]
    public async Task The_next_primary_knows_that_a_frozen_guest_was_replaced_although_its_successor_is_gone(bool isSecondaryAway)
    {
        string uid = await nodes.CreateAsync("b", "x");
        await Guest.WriteAsync(SharedUriOn("y", uid), 0x11, "0", "4k");
        if (isSecondaryAway)
        {
            await nodes.B.Client.DetachSecondaryAsync(new DetachSecondaryRequest { Volume = Ref(uid, 1) });
        }

        await Guest.WriteAsync(UriOn("b", uid), 0xbb, "0", "1M");
        await (isSecondaryAway ? nodes.AttachAsync(uid) : Task.CompletedTask);
        await nodes.SwitchOverAsync(uid);

        // This is what a frozen node would send when it wakes up.
        (await IsSupersededOnXAsync(uid, term: 2, guestNode: "y", new(Term: 1, Number: 1))).ShouldBeTrue();
    }

    [Theory]
    [InlineData("b")]
    [InlineData("x")]
    public async Task A_higher_fencing_token_stops_a_guest_at_the_first_read_and_for_good(string successorNode)
    {
        string uid = await nodes.CreateAsync("b", "x");
        await using NbdClientDevice former = await NbdClient.ConnectAsync(WithToken("b", 7));
        await using NbdClientDevice second = await NbdClient.ConnectAsync(WithToken("b", 7));
        (await former.FillAsync(0x11)).ShouldBe(BlockStatus.Ok);
        await second.ShouldHoldAsync(0x11);

        await using (NbdClientDevice successor = await NbdClient.ConnectAsync(WithToken(successorNode, 8)))
        {
            await successor.ShouldHoldAsync(0x11);
        }

        (await former.FillAsync(0xaa)).ShouldBe(BlockStatus.IoError);
        await nodes.SwitchOverAsync(uid);
        (await Should.ThrowAsync<NbdClientException>(() => NbdClient.ConnectAsync(WithToken("x", 7))))
            .Message.ShouldContain("the fencing token 7 is outdated: a guest has used 8");
        await using NbdClientDevice withoutToken = await NbdClient.ConnectAsync(UriOn("x", uid));
        await withoutToken.ShouldHoldAsync(0x11);

        string WithToken(string node, int token) => $"nbd+unix:///{uid}@{token}?socket={nodes.Socket(node, uid)}";
    }

    [Fact]
    public async Task A_successor_notifies_the_next_primary_that_it_has_changed_the_disk()
    {
        string uid = await nodes.CreateAsync("b", "x");
        await using NbdClientDevice successor = await NbdClient.ConnectAsync(SharedUriOn("y", uid));
        (await successor.FillAsync(0xbb)).ShouldBe(BlockStatus.Ok);
        await nodes.SwitchOverAsync(uid);
        await successor.ShouldHoldAsync(0xbb);
        (await IsSupersededOnXAsync(uid, term: 2, guestNode: "b", new(Term: 1, Number: 1))).ShouldBeTrue();
    }

    [Fact]
    public async Task The_target_of_a_live_migration_waits_while_the_source_writes_and_then_replaces_it()
    {
        string uid = await nodes.CreateAsync("b", "x");
        await using NbdClientDevice source = await NbdClient.ConnectAsync(UriOn("x", uid));
        await using NbdClientDevice target = await ConnectOverTcpAsync("y", $"test/{uid}/{uid}", $"{uid}.test");
        (await source.FillAsync(0x11)).ShouldBe(BlockStatus.Ok);
        await target.ShouldHoldAsync(0x11);
        (await source.FillAsync(0x22)).ShouldBe(BlockStatus.Ok);
        await target.ShouldHoldAsync(0x22);

        (await target.FillAsync(0xbb)).ShouldBe(BlockStatus.Ok);

        (await source.FillAsync(0xaa)).ShouldBe(BlockStatus.IoError);
        await target.ShouldHoldAsync(0xbb);
    }

    [Fact]
    public async Task A_guest_over_TCP_on_a_node_without_a_replica_follows_the_primary()
    {
        string uid = await nodes.CreateAsync("b", "x");
        await using NbdClientDevice guest = await ConnectOverTcpAsync("y", $"test/{uid}/{uid}", $"{uid}.test");

        // More links than a connection has probes without a reply.
        for (byte pattern = 1; pattern <= 5; pattern++)
        {
            (await guest.FillAsync(pattern)).ShouldBe(BlockStatus.Ok);
            await nodes.SwitchOverAsync(uid);
            await guest.ShouldHoldAsync(pattern);
        }
    }

    [Theory]
    [InlineData("b", "test/UID/UID", "other.test", "its certificate is for other.test.colo-guest")]
    [InlineData("b", "test/other/UID", "other.test", "the volume with this UID has another name")]
    [InlineData("b", "UID", "UID.test", "is served on this node")]
    [InlineData("b", "test/../UID", "UID.test", "is served on this node")]
    [InlineData("a", "test/UID/UID", "UID.test", "node y has no replica of the volume")]
    public async Task A_guest_on_a_node_without_a_replica_needs_the_volumes_name_its_certificate_and_the_primarys_consent(
        string primary, string export, string subject, string refusal)
    {
        string uid = await nodes.CreateAsync(primary, "x");

        NbdClientException e = await Should.ThrowAsync<NbdClientException>(() => ConnectOverTcpAsync(
            "y", export.Replace("UID", uid, StringComparison.Ordinal), subject.Replace("UID", uid, StringComparison.Ordinal)));

        e.Message.ShouldContain(refusal);
    }

    [Theory]
    [InlineData("b")]
    [InlineData("x")]
    [InlineData("y")]
    public async Task A_late_write_of_an_ended_guest_does_not_overwrite_its_successor(string successorNode)
    {
        string uid = await nodes.CreateAsync("b", "y");
        await using NbdClientDevice former = await NbdClient.ConnectAsync(UriOn("y", uid));
        (await former.FillAsync(0x11)).ShouldBe(BlockStatus.Ok);
        nodes.FromYToB.HoldBack();
        Task<BlockStatus> late = former.FillAsync(0xaa);
        await Eventually.TrueAsync(() => nodes.FromYToB.HoldsData, "the write has left node y");
        former.Abort();
        await late;

        await using NbdClientDevice successor = await NbdClient.ConnectAsync(
            successorNode == "x" ? SharedUriOn("x", uid) : UriOn(successorNode, uid));
        (await successor.FillAsync(0xbb)).ShouldBe(BlockStatus.Ok);
        await nodes.FromYToB.DeliverLateAsync();

        await successor.ShouldHoldAsync(0xbb);
    }

    [Fact, Trait("Run", "rare")]
    public async Task The_held_writes_of_a_guest_that_died_unnoticed_are_not_repeated_on_the_next_primary()
    {
        string uid = await nodes.CreateAsync("a", "b");
        await using RunningTool former = RunningTool.Start("/usr/bin/python3", ["-c", $"""
            import nbd, os, select
            h = nbd.NBD()
            h.connect_uri('{UriOn("b", uid)}')
            h.pwrite(bytes([0x11]) * 4096, 0)
            primary = os.pidfd_open({nodes.A.Pid})
            os.kill({nodes.A.Pid}, 9)
            select.select([primary], [], [])
            # More requests than the server starts. It then does not read the end of the connection.
            block = nbd.Buffer.from_bytearray(bytearray([0xaa]) * 512)
            for i in range(300):
                h.aio_pwrite(block, 0)
            while h.aio_get_direction() & nbd.AIO_DIRECTION_WRITE:
                h.poll(100)
            os._exit(0)
            """]);
        (await former.WaitAsync()).EnsureSuccess();

        await nodes.FailOverAsync(uid);

        // A successor would make the server look for dead guests. The front must find this one by itself. State 03 is "connected".
        await Eventually.TrueAsync(
            () => !File.ReadLines("/proc/net/unix").Any(line => line.Contains(" 03 ") && line.Contains(nodes.Socket("b", uid))),
            "the agent has closed the connection");
        await using NbdClientDevice successor = await NbdClient.ConnectAsync(UriOn("b", uid));
        await successor.ShouldHoldAsync(0x11);
    }

    [Fact]
    public async Task A_guest_is_only_paused_by_readers_on_other_nodes_and_writers_on_its_own()
    {
        string uid = await nodes.CreateAsync("b", "x");
        await using GuestWriter guest = GuestWriter.Start(UriOn("x", uid), Load);
        foreach (string other in new[] { UriOn("b", uid), SharedUriOn("y", uid) })
        {
            await guest.WaitForWritesAsync(Writes);
            await Guest.WriteAsync(UriOn("x", uid), 0x22, "12M", "1M");
            await using NbdClientDevice reader = await NbdClient.ConnectAsync(other);
            (await reader.ReadAsync(0, new byte[4096])).ShouldBe(BlockStatus.Ok);
        }

        await guest.VerifyAsync();
    }

    [Theory, Trait("Run", "rare")]
    [InlineData(true, RecoveryPoint.LatestWrite)]
    [InlineData(false, RecoveryPoint.LastCheckpoint)]
    public async Task After_a_failover_that_may_discard_writes_a_QEMU_that_would_reconnect_gets_only_errors(
        bool isForced, RecoveryPoint point)
    {
        string uid = await nodes.CreateAsync("a", "b");
        await using RunningTool guest = StartQemu("b", uid);
        (await RunAsync(guest, "write -P 0x11 0 4k")).ShouldContain("wrote 4096/4096");
        await nodes.A.KillAsync();
        Task<string> waiting = RunAsync(guest, "write -P 0xaa 0 4k");

        await nodes.FailOverAsync(uid, isForced, point);

        (await waiting).ShouldContain("write failed: Input/output error");
        await using NbdClientDevice next = await NbdClient.ConnectAsync(UriOn("b", uid));
        (await RunAsync(guest, "write -P 0xbb 0 4k")).ShouldContain("write failed: Input/output error");
        (await RunAsync(guest, "read 0 4k")).ShouldContain("read failed: Input/output error");
        await next.ShouldHoldAsync(0x11);
    }

    [Fact]
    public async Task Concurrent_handshakes_on_a_node_without_a_replica_share_one_export()
    {
        string uid = await nodes.CreateAsync("b", "y");
        using X509Certificate2 certificate = nodes.Authority.Issue($"{uid}.test.{CertificateNames.Guest}");
        INbdExportProvider exports = nodes.User("x").Service<Volumes.GuestEndpoints>().OverTcp;

        NbdExportAnswer[] answers = await Task.WhenAll(Enumerable.Range(0, 3).Select(
            _ => exports.FindAsync($"test/{uid}/{uid}", new("guest", IsTls: true, certificate), CancellationToken.None).AsTask()));

        answers.Select(answer => answer.Export).Distinct().ShouldHaveSingleItem().ShouldNotBeNull();
    }

    [Fact]
    public async Task The_links_of_guests_on_other_nodes_share_one_budget_on_the_primary()
    {
        string uid = await nodes.CreateAsync("x", "b");
        Volumes.ConsumerGate gate = nodes.User("x").Service<Volumes.ConsumerGates>().Of(uid);
        GuestTarget target = new(new("test", uid, uid), new("x", 1), "b", Connection: 1, Group: 1, GuestPurpose.Open);

        NbdExport first = await gate.OpenRemoteAsync(target, CancellationToken.None);
        NbdExport second = await gate.OpenRemoteAsync(target with { Node = "y", Connection = 2 }, CancellationToken.None);

        second.Budget.ShouldBeSameAs(first.Budget);
    }

    [Fact]
    public async Task A_consumer_ends_the_connection_of_a_guest_on_another_node()
    {
        string uid = await nodes.CreateAsync("a", "b");
        await using NbdClientDevice guest = await NbdClient.ConnectAsync(UriOn("b", uid));
        (await guest.FillAsync(0x11)).ShouldBe(BlockStatus.Ok);

        await using IVolumeFront front = await nodes.OpenGrantedAsync("x", uid);

        (await guest.FillAsync(0xaa)).ShouldNotBe(BlockStatus.Ok);
        await front.ShouldHoldAsync(0x11);
        (await Should.ThrowAsync<NbdClientException>(() => NbdClient.ConnectAsync(UriOn("b", uid))))
            .Message.ShouldContain("in use as a block device on x");
    }

    [Fact]
    public async Task The_local_export_serves_only_while_its_node_is_the_primary()
    {
        string uid = await nodes.CreateAsync("a", "b");
        string local = $"nbd+unix:///{uid}/local?socket={nodes.Socket("a", uid)}";
        await using NbdClientDevice guest = await NbdClient.ConnectAsync(local);
        (await guest.FillAsync(0x11)).ShouldBe(BlockStatus.Ok);

        await nodes.SwitchOverAsync(uid);

        (await guest.FillAsync(0xaa)).ShouldNotBe(BlockStatus.Ok);
        (await Should.ThrowAsync<NbdClientException>(() => NbdClient.ConnectAsync(local))).Message.ShouldContain("is not the primary");
    }

    [Fact]
    public async Task Deleting_the_volume_ends_the_connection_and_removes_the_socket_of_the_secondary()
    {
        string uid = await nodes.CreateAsync("a", "b");
        await using NbdClientDevice guest = await NbdClient.ConnectAsync(UriOn("b", uid));

        await nodes.B.Client.DeleteAsync(new DeleteRequest { Volume = Ref(uid, 1), VolumeDeleted = true });

        (await guest.FillAsync(0xaa)).ShouldNotBe(BlockStatus.Ok);
        File.Exists(nodes.Socket("b", uid)).ShouldBeFalse();
    }

    /// <summary>Resumes a guest's connection with this ticket on the primary of node x.</summary>
    private async Task<bool> IsSupersededOnXAsync(string uid, long term, string guestNode, Replication.GuestTicket ticket)
    {
        GuestTarget guest =
            new(new("test", uid, uid), new("x", term), guestNode, Connection: 1, Group: 1, GuestPurpose.Resume) { Ticket = ticket };
        NbdExport link = await nodes.User("x").Service<Volumes.ConsumerGates>().Of(uid).OpenRemoteAsync(guest, CancellationToken.None);
        return PrimaryCache.Parse("x", link.Description).IsSuperseded;
    }

    private string UriOn(string node, string uid) => $"nbd+unix:///{uid}?socket={nodes.Socket(node, uid)}";

    private string SharedUriOn(string node, string uid) => $"nbd+unix:///test/{uid}/{uid}?socket={nodes.Socket(node, "any.volume")}";

    private async Task<NbdClientDevice> ConnectOverTcpAsync(string node, string export, string subject)
    {
        using X509Certificate2 certificate = nodes.Authority.Issue($"{subject}.{CertificateNames.Guest}");
        using X509Certificate2 authority = X509Certificate2.CreateFromPem(nodes.Authority.Pem);
        return await NbdClient.ConnectAsync(new NbdClientOptions
        {
            Endpoint = NbdEndpoint.Parse($"nbds://{nodes.GuestAddress(node)}/{export}"),
            Tls = new() { TrustedAuthorities = [authority], ClientCertificate = certificate, VerifyServerName = false },
        });
    }
}
