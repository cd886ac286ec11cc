using System.Collections.Concurrent;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Colo.Contracts;
using Colo.Control;
using Colo.Testing;
using Microsoft.Extensions.Logging.Abstractions;

namespace Colo.Control.Tests.Execution;

public sealed class AgentWatcherTests
{
    private const string Uid = "0f6ee35e-2bd6-4cb6-a9e5-0000000feed0";

    [Fact]
    public async Task A_node_does_not_answer_if_another_agent_has_its_address()
    {
        using TempDirectory directory = new(onTmpfs: true);
        await using AgentUnderTest agent = await AgentUnderTest.StartAsync("node-c", directory.Path, directory.File("records"));
        await using AgentWatcher watcher = NewWatcher();

        watcher.Set("node-b", agent.GrpcAddress);

        await FaultAsync(watcher, "node-b", "the agent of node-c answers");
        (await watcher.PollAsync("v", ["node-b"], CancellationToken.None)).ShouldHaveSingleItem().Answers.ShouldBeFalse();
    }

    [Fact]
    public async Task An_agent_that_is_killed_falls_silent_and_is_heard_again_when_it_returns()
    {
        using TempDirectory directory = new(onTmpfs: true);
        await using AgentUnderTest agent = await AgentUnderTest.StartAsync("node-a", directory.Path, directory.File("records"));
        ConcurrentQueue<AgentChange> changes = new();
        await using AgentWatcher watcher = NewWatcher();
        watcher.Changed += changes.Enqueue;
        watcher.Set("node-a", agent.GrpcAddress);
        await Eventually.TrueAsync(() => watcher.Describe("node-a").Answers, "heard");
        watcher.Describe("node-a").Status!.Pools.ShouldHaveSingleItem().Healthy.ShouldBeTrue();

        changes.Clear();
        await agent.KillAsync();
        await Eventually.TrueAsync(
            () => changes.Contains(new AgentChange("node-a", null)) && !watcher.Describe("node-a").Answers, "its silence is announced");
        await Eventually.TrueAsync(() => watcher.Describe("node-a").SilentFor > TimeSpan.FromSeconds(1), "silence grows");
        await agent.StartAsync();
        await Eventually.TrueAsync(() => watcher.Describe("node-a").Answers, "heard again");
        watcher.Describe("node-a").SilentFor.ShouldBe(TimeSpan.Zero);
    }

    [Fact]
    public async Task A_frozen_agent_keeps_its_connection_and_is_silent_anyway()
    {
        using TempDirectory directory = new(onTmpfs: true);
        await using AgentUnderTest agent = await AgentUnderTest.StartAsync("node-a", directory.Path, directory.File("records"));
        await using AgentWatcher watcher = NewWatcher();
        watcher.Set("node-a", agent.GrpcAddress);
        await Eventually.TrueAsync(() => watcher.Describe("node-a").Answers, "heard");

        await agent.SignalAsync("STOP");
        await Eventually.TrueAsync(() => !watcher.Describe("node-a").Answers, "silent");
        watcher.Describe("node-a").SilentFor
            .ShouldBeGreaterThan(TimeSpan.FromSeconds(1), "silence counts from its last word, not from when it was noticed");
        await agent.SignalAsync("CONT");
        await Eventually.TrueAsync(() => watcher.Describe("node-a").Answers, "heard again");
    }

    [Fact]
    public async Task A_volume_that_appears_changes_and_goes_is_announced()
    {
        using TempDirectory directory = new(onTmpfs: true);
        await using AgentUnderTest agent = await AgentUnderTest.StartAsync("node-a", directory.Path, directory.File("records"));
        ConcurrentQueue<AgentChange> changes = new();
        await using AgentWatcher watcher = NewWatcher();
        watcher.Changed += changes.Enqueue;
        watcher.Set("node-a", agent.GrpcAddress);
        await Eventually.TrueAsync(() => watcher.Describe("node-a").Answers, "heard");

        new VolumeRecordFile(directory.File("records"), Uid).TryCreate(new(Uid, 1, "node-a", "", SecondaryState.None)).Done.ShouldBeTrue();
        await agent.Client.PrepareAsync(new PrepareRequest
        {
            Volume = new VolumeRef { Uid = Uid, Term = 1 }, Name = "v", Namespace = "test", Role = Role.Primary, SizeBytes = 4 << 20,
        });
        await Eventually.TrueAsync(
            () => watcher.NodesOf(Uid).Contains("node-a") && changes.Contains(new AgentChange("node-a", Uid)), "seen");
        (await watcher.LookAsync(Uid, ["node-a"], CancellationToken.None)).Single().Volume!.Role.ShouldBe(Role.Primary);

        changes.Clear();
        await agent.Client.DeleteAsync(new DeleteRequest { Volume = new VolumeRef { Uid = Uid, Term = 1 }, VolumeDeleted = true });
        await Eventually.TrueAsync(() => watcher.NodesOf(Uid).Count == 0 && changes.Contains(new AgentChange("node-a", Uid)), "gone");
    }

    [Fact]
    public async Task A_node_that_is_heard_of_elsewhere_is_not_silent_for_long_and_does_not_answer_either()
    {
        await using AgentWatcher watcher = NewWatcher();
        watcher.Set("node-a", "unix:/nowhere/grpc.sock");
        await Eventually.TrueAsync(
            () => watcher.Describe("node-a") is { Fault: not null } node && node.SilentFor > TimeSpan.FromSeconds(5),
            "silence grows from when it was first told of");

        watcher.HeardFrom("node-a", delay: TimeSpan.FromMinutes(1));
        watcher.Describe("node-a").SilentFor.ShouldBeGreaterThan(TimeSpan.FromSeconds(5), "that heartbeat is older than the silence");
        watcher.HeardFrom("node-a");

        ObservedAgent agent = (await watcher.LookAsync(Uid, ["node-a"], CancellationToken.None)).Single();
        agent.SilentFor.ShouldBeLessThan(TimeSpan.FromSeconds(5));
        agent.Answers.ShouldBeFalse();
    }

    [Fact]
    public async Task A_node_whose_Lease_says_that_it_is_shutting_down_is_known_to_have_stopped_gracefully_until_it_says_otherwise()
    {
        await using AgentWatcher watcher = NewWatcher();
        watcher.Set("node-a", "unix:/nowhere/grpc.sock");

        watcher.SetStopping("node-a", true);
        (await watcher.LookAsync(Uid, ["node-a"], CancellationToken.None)).Single().WasStopping.ShouldBeTrue();

        watcher.SetStopping("node-a", false);
        (await watcher.LookAsync(Uid, ["node-a"], CancellationToken.None)).Single().WasStopping.ShouldBeFalse();
    }

    [Fact]
    public async Task An_unknown_node_is_silent_only_since_its_first_lookup()
    {
        await using AgentWatcher watcher = NewWatcher();

        (await watcher.LookAsync(Uid, ["node-x"], CancellationToken.None)).Single().SilentFor.ShouldBeLessThan(TimeSpan.FromSeconds(30));
        Should.Throw<Grpc.Core.RpcException>(() => watcher.Client("node-x")).StatusCode.ShouldBe(Grpc.Core.StatusCode.Unavailable);
    }

    [Fact]
    public async Task An_agent_without_a_stream_to_spare_is_polled()
    {
        await using FakeAgent busy = await FakeAgent.StartAsync();
        busy.Service.NoStreamLeft = true;
        await using AgentWatcher watcher = NewWatcher(new AgentWatcherOptions { PollInterval = TimeSpan.FromMilliseconds(20) });
        watcher.Set("node-a", busy.Address);

        await Eventually.TrueAsync(
            () => busy.Service.Polls > 5 && busy.Service.Streams > 0 && watcher.Describe("node-a").Answers, "polled");
        busy.Service.NoStreamLeft = false;
        int tried = busy.Service.Streams;
        await Eventually.TrueAsync(() => busy.Service.Streams > tried, "a stream is tried again");
    }

    [Fact]
    public async Task An_agent_that_does_not_answer_for_its_volumes_holds_up_few_callers()
    {
        TaskCompletionSource answer = new();
        await using FakeAgent agent = await FakeAgent.StartAsync();
        agent.Service.Answers = answer.Task;
        await using AgentWatcher watcher = NewWatcher(new AgentWatcherOptions { ReplyTimeout = TimeSpan.FromMinutes(5) });
        watcher.Set("node-a", agent.Address);
        await Eventually.TrueAsync(() => watcher.Describe("node-a").Answers, "heard");

        Task<IReadOnlyList<ObservedAgent>>[] asked =
            [.. Enumerable.Range(0, 40).Select(i => watcher.PollAsync($"v{i}", ["node-a"], CancellationToken.None))];

        await Eventually.TrueAsync(() => asked.Count(a => a.IsCompleted) == 32, "all but 8 have gone on");
        asked.Where(a => a.IsCompleted).ShouldAllBe(a => !a.Result[0].Answers, "an old report is not used");
        answer.SetResult();
        await Task.WhenAll(asked);

        // Until its answer, a question may still be on its way.
        agent.Service.Questions.ShouldBe(8);
    }

    /// <summary>Without limits, such reports could use hundreds of MiB or more in the operator.</summary>
    [Theory]
    [InlineData("a long message", "the agent reports a status of 20")]
    [InlineData("empty volumes", "the agent reports more than 4096 volumes")]
    [InlineData("volume after volume", "it reports volumes of more than 8 MiB")]
    [InlineData("a long uid", "it reports a volume whose uid has 64 characters")]
    public async Task An_agent_that_reports_too_much_counts_as_unreachable_and_the_others_do_not_notice(string what, string words)
    {
        await using FakeAgent hostile = await FakeAgent.StartAsync();
        await using FakeAgent honest = await FakeAgent.StartAsync();
        honest.Service.Volumes =
            [.. Enumerable.Range(0, 256).Select(i => new VolumeStatus { Uid = $"v{i}", Fault = new string('f', 4000) })];
        await using AgentWatcher watcher = NewWatcher();
        watcher.Set("honest", honest.Address);
        await Eventually.TrueAsync(
            () => watcher.NodesOf("v255").Contains("honest"), "an agent with many volumes and long messages is heard");

        switch (what)
        {
            case "a long message":
                hostile.Service.Volumes = [new VolumeStatus { Uid = Uid, Fault = new string('x', 20_000) }];
                break;
            case "empty volumes":
                hostile.Service.Volumes = [.. Enumerable.Repeat(new VolumeStatus(), 50_000)];
                break;
            case "a long uid":
                hostile.Service.Words = [new WatchEvent { RemovedUid = new string('u', 64) }];
                break;
            default:
                hostile.Service.Words = Enumerable.Range(0, int.MaxValue)
                    .Select(
                        i => new WatchEvent { Status = new VolumeStatus { Uid = $"n{i}", FormerContents = { new string('x', 15_000) } } });
                break;
        }

        watcher.Set("hostile", hostile.Address);

        await FaultAsync(watcher, "hostile", words);
        watcher.Describe("hostile").Answers.ShouldBeFalse();
        watcher.Describe("hostile").Volumes.Count.ShouldBeLessThan(600);
        watcher.Describe("honest").Answers.ShouldBeTrue();
        watcher.Describe("honest").Volumes
            .ShouldAllBe(v => v.Fault.Length < 700, "texts are cut, because the volume's object must hold them");
    }

    [Fact]
    public async Task An_invalid_status_faults_only_its_volume_and_counters_are_clamped()
    {
        await using FakeAgent agent = await FakeAgent.StartAsync();
        agent.Service.Volumes =
        [
            new VolumeStatus { Uid = "invalid", State = ReplicaState.Running, SizeBytes = 1L << 59 },
            new VolumeStatus { Uid = "busy", State = ReplicaState.Running, BufferedBytes = -1, RolledBackBytes = long.MaxValue },
        ];
        await using AgentWatcher watcher = NewWatcher();
        watcher.Set("a", agent.Address);
        await Eventually.TrueAsync(() => watcher.Describe("a").Answers, "the node answers");

        VolumeStatus invalid = watcher.Describe("a").Volumes.Single(v => v.Uid == "invalid");
        VolumeStatus busy = watcher.Describe("a").Volumes.Single(v => v.Uid == "busy");
        (invalid.State, invalid.SizeBytes).ShouldBe((ReplicaState.Faulted, 0));
        (busy.State, busy.BufferedBytes, busy.RolledBackBytes).ShouldBe((ReplicaState.Running, 0, ReportCheck.MaxNumber));
    }

    [Theory]
    [InlineData("[x")]
    [InlineData("host:99999")]
    [InlineData("host:1/path")]
    public async Task An_agent_with_an_invalid_address_counts_as_unreachable(string address)
    {
        await using FakeAgent agent = await FakeAgent.StartAsync();
        await using AgentWatcher watcher = NewWatcher();
        watcher.Set("a", agent.Address);
        await Eventually.TrueAsync(() => watcher.Describe("a").Answers, "the node answers");

        watcher.Set("a", address);

        await FaultAsync(watcher, "a", "its address is");
    }

    [Fact]
    public async Task An_agent_cannot_turn_off_TLS_with_a_unix_address()
    {
        await using AgentWatcher watcher = NewWatcher(new() { Tls = new(() => throw new InvalidOperationException()) });

        watcher.Set("a", "unix:/run/other.sock");

        watcher.Describe("a").Fault.ShouldBe("its address is not host:port");
    }

    [Fact]
    public void When_all_agents_report_too_much_only_those_above_their_share_are_refused()
    {
        ReportBytes bytes = new(() => 64);
        for (int hostile = 0; hostile < 16; hostile++)
        {
            bytes.Change(0, ReportLimits.MaxBytesPerAgent);
        }

        Should.Throw<InvalidDataException>(() => bytes.Change(0, ReportLimits.MaxBytesPerAgent)).Message
            .ShouldContain("more than its share");
        bytes.Change(0, ReportLimits.MaxBytes / 64);
        Should.Throw<InvalidDataException>(() => bytes.Change(ReportLimits.MaxBytes / 64, (ReportLimits.MaxBytes / 64) + 1));
    }

    [Fact]
    public async Task Mutual_TLS_is_used_and_a_wrong_authority_and_an_expired_certificate_are_reported_with_a_reason()
    {
        using Authority ours = new("ours");
        using Authority theirs = new("theirs");
        using X509Certificate2 good = ours.Issue("colo-agent", DateTimeOffset.UtcNow.AddDays(1));
        using X509Certificate2 expired = ours.Issue("colo-agent", DateTimeOffset.UtcNow.AddMinutes(-1));
        using X509Certificate2 foreign = theirs.Issue("colo-agent", DateTimeOffset.UtcNow.AddDays(1));
        using X509Certificate2 me = ours.Issue("colo-operator", DateTimeOffset.UtcNow.AddDays(1));
        CertificateSet own = CertificateSet.Parse(
            me.ExportCertificatePem(), me.GetRSAPrivateKey()!.ExportPkcs8PrivateKeyPem(), ours.Certificate.ExportCertificatePem());
        AgentWatcherOptions options = new() { Tls = new(() => own) };
        using X509Certificate2 named = ours.Issue("node-n.colo-agent", DateTimeOffset.UtcNow.AddDays(1));

        await using FakeAgent trusted = await FakeAgent.StartAsync(good);
        await using FakeAgent late = await FakeAgent.StartAsync(expired);
        await using FakeAgent other = await FakeAgent.StartAsync(foreign);
        await using FakeAgent misnamed = await FakeAgent.StartAsync(me);
        await using AgentWatcher watcher = NewWatcher(options);
        watcher.Set("trusted", trusted.Address);
        watcher.Set("late", late.Address);
        watcher.Set("other", other.Address);
        watcher.Set("misnamed", misnamed.Address);
        await using FakeAgent oneNodes = await FakeAgent.StartAsync(named);
        watcher.Set("node-n", oneNodes.Address);
        watcher.Set("node-m", oneNodes.Address);

        await Eventually.TrueAsync(() => watcher.Describe("trusted").Answers, "a certificate of our authority is trusted");
        await FaultAsync(watcher, "late", "not now");
        await FaultAsync(watcher, "other", "is not signed by a trusted CA");
        await FaultAsync(watcher, "misnamed", "is not for misnamed: its certificate is for colo-operator, but must be for colo-agent");
        await Eventually.TrueAsync(() => watcher.Describe("node-n").Answers, "a certificate for one node is that node's");
        await FaultAsync(watcher, "node-m", "is not for node-m: its certificate is for node-n.colo-agent");
        watcher.Describe("node-m").Answers.ShouldBeFalse();
    }

    private static Task FaultAsync(AgentWatcher watcher, string node, string text) =>
        Eventually.TrueAsync(() => watcher.Describe(node).Fault?.Contains(text, StringComparison.Ordinal) == true, $"{node}: {text}");

    private static AgentWatcher NewWatcher(AgentWatcherOptions? options = null) =>
        new(options ?? new AgentWatcherOptions(), TimeProvider.System, NullLogger.Instance);

    private sealed class Authority : IDisposable
    {
        private readonly RSA key = RSA.Create(2048);

        public Authority(string name)
        {
            CertificateRequest request = new($"CN={name}", key, HashAlgorithmName.SHA256, RSASignaturePadding.Pkcs1);
            request.CertificateExtensions.Add(new X509BasicConstraintsExtension(true, false, 0, true));
            Certificate = request.CreateSelfSigned(DateTimeOffset.UtcNow.AddDays(-3), DateTimeOffset.UtcNow.AddDays(3));
        }

        public X509Certificate2 Certificate { get; }

        public X509Certificate2 Issue(string name, DateTimeOffset until)
        {
            using RSA own = RSA.Create(2048);
            CertificateRequest request = new($"CN={name}", own, HashAlgorithmName.SHA256, RSASignaturePadding.Pkcs1);
            SubjectAlternativeNameBuilder names = new();
            names.AddDnsName(name);
            request.CertificateExtensions.Add(names.Build());
            using X509Certificate2 issued = request.Create(
                Certificate, DateTimeOffset.UtcNow.AddDays(-2), until, RandomNumberGenerator.GetBytes(8));
            using X509Certificate2 whole = issued.CopyWithPrivateKey(own);
            return X509CertificateLoader.LoadPkcs12(whole.Export(X509ContentType.Pkcs12), null);
        }

        public void Dispose()
        {
            Certificate.Dispose();
            key.Dispose();
        }
    }
}
