using Colo.Contracts;
using Google.Protobuf;
using Grpc.Core;

namespace Colo.Control.Tests.Execution;

public sealed class HostileReportTests
{
    [Fact]
    public async Task Unknown_fields_and_refused_messages_count_as_received()
    {
        byte[] unknownField = [0xfa, 0x7f, 100, .. new byte[100]];
        await using FakeAgent agent = await FakeAgent.StartAsync();
        int received = 0;
        using AgentConnection connection = new(agent.Address, received: bytes => received = bytes);

        agent.Service.Volumes = [VolumeStatus.Parser.ParseFrom(unknownField)];
        StatusReply reply = await connection.Client.StatusAsync(new());
        received.ShouldBe(reply.CalculateSize() + unknownField.Length);

        agent.Service.Volumes = [new VolumeStatus { Fault = new string('x', ReportLimits.MaxStatusBytes) }];
        await Should.ThrowAsync<RpcException>(async () => await connection.Client.StatusAsync(new()));
        received.ShouldBeGreaterThan(ReportLimits.MaxStatusBytes);
    }

    [Fact]
    public void The_sizes_that_one_agent_can_report_add_up_without_overflow()
    {
        const long MaxVolumes = ReportLimits.MaxBytesPerAgent / ReportLimits.StatusOverheadBytes;
        Should.Throw<InvalidDataException>(() => ReportCheck.Require(new VolumeStatus { SizeBytes = long.MaxValue / MaxVolumes }));
        ReportCheck.Require(new VolumeStatus { SizeBytes = 64L << 40 });
    }

    [Fact]
    public void No_limit_in_a_tenants_spec_makes_the_report_of_its_node_invalid() => Should.NotThrow(() => ReportCheck.Require(
        new VolumeStatus
        {
            ResyncMaxBytesPerSecond = long.MaxValue,
            BufferLimitBytes = long.MaxValue,
            Verify = new() { MaxBytesPerSecond = long.MaxValue },
        }));

    [Fact]
    public void No_text_from_a_peer_makes_the_status_of_an_honest_agent_too_large()
    {
        string text = new('\u20ac', 64 << 10);
        VolumeStatus status = new()
        {
            Fault = text,
            AttachFailure = text,
            SuspendedReason = text,
            Error = new() { Message = text },
            Verify = new() { Message = text },
        };

        status.WithShortTexts().CalculateSize().ShouldBeLessThan(ReportLimits.MaxStatusBytes);
    }

    [Fact]
    public void Reports_beyond_the_burst_are_read_at_a_limited_rate()
    {
        ReportRate rate = new(TimeProvider.System);

        rate.Count((int)ReportRate.BurstBytes, statuses: 0).ShouldBe(TimeSpan.Zero);
        rate.Count(0, statuses: 1_000_000).TotalSeconds.ShouldBeInRange(116, 123);
    }

    [Fact]
    public void A_resync_that_would_never_end_has_no_estimate() =>
        VolumeStatusBuilder.Resync(new() { TotalBytes = 1L << 46, BytesPerSecond = 1 }).EstimatedFinish.ShouldBeNull();

    [Fact]
    public void A_field_that_protobuf_would_merge_is_refused()
    {
        byte[] part = new StatusReply { Node = new() { Pools = { new PoolStatus() } } }.ToByteArray();
        Should.Throw<RpcException>(() => ReplyCheck.CountFields([.. part, .. part], StatusReply.Descriptor, 100))
            .Message.ShouldContain("node twice");
    }

    [Fact]
    public async Task Elements_of_inner_lists_are_counted()
    {
        await using FakeAgent agent = await FakeAgent.StartAsync();
        agent.Service.Volumes = [new VolumeStatus { Uid = "v", FormerContents = { Enumerable.Repeat("x", 2000) } }];
        using AgentConnection connection = new(agent.Address);

        (await Should.ThrowAsync<RpcException>(async () => await connection.Client.StatusAsync(new())))
            .Message.ShouldContain("more than 1024 fields");
    }

    [Fact]
    public async Task Only_the_list_of_all_volumes_may_be_large()
    {
        await using FakeAgent agent = await FakeAgent.StartAsync();
        agent.Service.Volumes = [.. Enumerable.Repeat(new VolumeStatus { Uid = "v", Fault = new string('x', 1000) }, 100)];
        using AgentConnection connection = new(agent.Address);

        (await connection.Client.StatusAsync(new())).Volumes.Count.ShouldBe(100);
        await Should.ThrowAsync<RpcException>(async () => await connection.Client.StatusAsync(new() { Uid = "v" }));
    }

    [Theory]
    [InlineData("nbd+unix:///v?socket=/run/colo/v.sock", true)]
    [InlineData("nbd+unix:///v?socket=/run/colo/v-vmview.sock", true)]
    [InlineData("nbds://[fd00::1]:9542/v", true)]
    [InlineData("nbd+unix:///v?socket=/run/containerd/containerd.sock", false)]
    [InlineData("nbd+unix:///v?socket=/run/other.sock#/v.sock", false)]
    [InlineData("nbd://host/other?/v", false)]
    [InlineData("/etc/shadow", false)]
    public void An_endpoint_must_be_named_after_its_volume(string uri, bool isKept)
    {
        Endpoints endpoints = new() { GuestUnix = uri, GuestTcp = uri, VmView = uri };
        ReportCheck.Require(new VolumeStatus { Uid = "v", Endpoints = endpoints });
        (endpoints.GuestUnix + endpoints.GuestTcp + endpoints.VmView).ShouldBe(isKept ? uri : "");
    }

    [Fact]
    public void The_operator_downloads_nothing_for_an_agents_certificate() =>
        new AgentTls(() => throw new InvalidOperationException()).For("a")
            .CertificateChainPolicy.ShouldNotBeNull().DisableCertificateDownloads.ShouldBeTrue();
}
