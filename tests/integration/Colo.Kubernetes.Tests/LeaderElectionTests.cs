using System.Diagnostics;
using Colo.Kubernetes.Tests.Kit;
using Colo.Testing;
using Colo.Testing.Kube;
using k8s.Models;
using Microsoft.Extensions.Logging.Abstractions;

namespace Colo.Kubernetes.Tests;

public sealed class LeaderElectionTests(KubeApiServerFixture kube) : IDisposable
{
    private static readonly TimeSpan Duration = TimeSpan.FromSeconds(4);
    private static readonly TimeSpan RenewDeadline = TimeSpan.FromSeconds(2.5);

    private readonly k8s.Kubernetes client = Cluster.Connect(kube.Server);

    public void Dispose() => client.Dispose();

    [Fact]
    public async Task A_leader_that_is_cut_off_stops_before_the_next_one_begins()
    {
        string ns = await kube.NewNamespaceAsync();
        await using Forwarder forwarder = new(kube.Server.Address);
        using k8s.Kubernetes through = Cluster.Connect(kube.Server, forwarder.Address);
        await using Candidate first = new(through, ns, "first", TimeProvider.System);
        await Eventually.TrueAsync(() => first.Acts > 0, "the first leads");
        await using Candidate second = new(client, ns, "second", TimeProvider.System);
        await Eventually.TrueAsync(
            async () => (await LeaseAsync(ns)).Spec.RenewTime > (await LeaseAsync(ns)).Spec.AcquireTime, "it renews");
        second.Acts.ShouldBe(0);

        long cut = Stopwatch.GetTimestamp();
        forwarder.Cut();
        await Eventually.TrueAsync(() => second.Acts > 0, "the second takes over");
        first.IsLeader.ShouldBeFalse();
        first.LastAct.ShouldBeLessThan(second.FirstAct, "never two at once");
        Stopwatch.GetElapsedTime(cut, first.LastAct).ShouldBeLessThan(RenewDeadline);

        int acts = first.Acts;
        forwarder.Heal();
        await Should.ThrowAsync<LeadershipLostException>(first.Running);
        first.LostReason.ShouldBe("second holds it", "the callback that ends the process was called");
        int more = second.Acts + 20;
        await Eventually.TrueAsync(() => second.Acts >= more, "the second goes on");
        first.Acts.ShouldBe(acts, "leadership does not come back to who lost it");
        V1LeaseSpec lease = (await LeaseAsync(ns)).Spec;
        lease.HolderIdentity.ShouldBe("second");
        lease.LeaseTransitions.ShouldBe(1);
    }

    /// <summary>A renewal that the shutdown cancels may also change the Lease without the leader knowing.</summary>
    [Fact]
    public async Task A_leader_releases_a_Lease_that_changed_after_its_last_renewal()
    {
        string ns = await kube.NewNamespaceAsync();
        LeaderElectionOptions patient = new()
        {
            Namespace = ns,
            Name = "colo",
            Identity = "only",
            LeaseDuration = TimeSpan.FromHours(3),
            RenewDeadline = TimeSpan.FromHours(2),
            RetryPeriod = TimeSpan.FromHours(1),
        };
        await new LeaderElectionService(client, patient, TimeProvider.System, NullLogger.Instance, _ => { })
            .RunAsync(_ => kube.Admin.OutputAsync("label", "lease", "colo", "-n", ns, "changed=yes"), CancellationToken.None);
        (await LeaseAsync(ns)).Spec.HolderIdentity.ShouldBeNullOrEmpty();
    }

    [Fact]
    public async Task A_leader_pauses_while_the_network_is_silent_and_then_continues()
    {
        string ns = await kube.NewNamespaceAsync();
        await using Forwarder forwarder = new(kube.Server.Address);
        using k8s.Kubernetes through = Cluster.Connect(kube.Server, forwarder.Address);
        await using Candidate only = new(through, ns, "only", TimeProvider.System);
        await Eventually.TrueAsync(() => only.Acts > 0, "it leads");
        forwarder.Silence();
        await Eventually.TrueAsync(() => !only.IsLeader, "it pauses");
        Task allowed = only.WaitUntilLeadingAsync();
        allowed.IsCompleted.ShouldBeFalse();

        forwarder.Heal();

        await allowed;
        int acts = only.Acts;
        await Eventually.TrueAsync(() => only.Acts > acts, "the same work continues");
        only.LostReason.ShouldBeNull();
        (await LeaseAsync(ns)).Spec.LeaseTransitions.ShouldBe(0);
    }

    [Fact]
    public async Task A_standby_leaves_the_holder_time_to_renew_after_an_outage_of_the_API_server()
    {
        string ns = await kube.NewNamespaceAsync();
        await WriteLeaseAsync(ns, "holder", DateTime.UtcNow);
        await using Polled standby = await Polled.StartAsync(kube, HourOptions(ns));

        await standby.MissAsync(TimeSpan.FromHours(2));
        (await standby.TryAcquireAsync()).ShouldBeFalse();

        standby.Time.Jump(TimeSpan.FromMinutes(20));
        (await standby.TryAcquireAsync()).ShouldBeTrue();
    }

    [Theory]
    [InlineData(1, true)]
    [InlineData(1800, false)]
    public async Task A_renewal_that_is_seen_late_counts_from_when_it_was_written(int writtenAfterSeconds, bool isTaken)
    {
        string ns = await kube.NewNamespaceAsync();
        DateTime holdersClock = new(2001, 1, 1, 0, 0, 0, DateTimeKind.Utc);
        await WriteLeaseAsync(ns, "holder", holdersClock);
        await using Polled standby = await Polled.StartAsync(kube, HourOptions(ns) with { IsHolderGone = (_, _) => true });

        await WriteLeaseAsync(ns, "holder", holdersClock.AddSeconds(writtenAfterSeconds));
        await standby.MissAsync(TimeSpan.FromMinutes(30));

        (await standby.TryAcquireAsync()).ShouldBe(isTaken);
    }

    [Fact]
    public async Task A_leader_that_was_frozen_past_its_deadline_knows_it_before_anything_else()
    {
        string ns = await kube.NewNamespaceAsync();
        JumpingTime time = new();
        await using Candidate only = new(client, ns, "only", time);
        await Eventually.TrueAsync(() => only.Acts > 0, "it leads");
        only.IsLeader.ShouldBeTrue();
        time.Jump(Duration);
        only.IsLeader.ShouldBeFalse("by the clock, whatever no task had time to notice");
        await only.WaitUntilLeadingAsync();
        only.LostReason.ShouldBeNull("the next renewal shows that no other has taken the Lease");
    }

    [Fact]
    public async Task A_graceful_end_lets_the_next_one_begin_without_waiting_and_after_the_work_ended()
    {
        string ns = await kube.NewNamespaceAsync();
        LeaderElectionOptions patient =
            Options(ns, "first") with { LeaseDuration = TimeSpan.FromHours(1), RenewDeadline = TimeSpan.FromMinutes(10) };
        Candidate first = new(client, patient, TimeProvider.System);
        await Eventually.TrueAsync(() => first.Acts > 0, "the first leads");
        await using Candidate second = new(client, patient with { Identity = "second" }, TimeProvider.System);
        await first.DisposeAsync();
        first.LostReason.ShouldBeNull();
        await Eventually.TrueAsync(() => second.Acts > 0, "long before an hour");
        first.LastAct.ShouldBeLessThan(second.FirstAct);
    }

    [Fact]
    public async Task The_timestamps_in_a_Lease_are_ignored()
    {
        string ns = await kube.NewNamespaceAsync();
        JsonObject ancient = new()
        {
            ["apiVersion"] = "coordination.k8s.io/v1",
            ["kind"] = "Lease",
            ["metadata"] = new JsonObject { ["name"] = "colo" },
            ["spec"] = new JsonObject
            {
                ["holderIdentity"] = "somebody whose clock is wrong",
                ["leaseDurationSeconds"] = 4,
                ["renewTime"] = "2001-01-01T00:00:00.000000Z",
            },
        };
        await new ResourceClient<V1Lease>(client, ResourceTypes.Leases).CreateAsync(ns, ancient, default);
        long start = Stopwatch.GetTimestamp();
        await using Candidate candidate = new(client, ns, "patient", TimeProvider.System);
        await Eventually.TrueAsync(() => candidate.Acts > 0, "it takes over");
        Stopwatch.GetElapsedTime(start, candidate.FirstAct).ShouldBeGreaterThan(Duration, "only after it saw it unchanged for that long");
    }

    [Fact]
    public async Task Labelling_or_deleting_the_Lease_creates_no_second_leader()
    {
        string ns = await kube.NewNamespaceAsync();
        await using Candidate first = new(client, ns, "first", TimeProvider.System);
        await Eventually.TrueAsync(() => first.Acts > 0, "the first leads");
        await using Candidate second = new(client, ns, "second", TimeProvider.System);
        await kube.Admin.OutputAsync("label", "lease", "colo", "-n", ns, "touched=yes");
        await Eventually.TrueAsync(
            async () => (await LeaseAsync(ns)) is { Metadata.Labels: { } labels } lease && labels.ContainsKey("touched")
                && lease.Spec.RenewTime > lease.Metadata.CreationTimestamp, "it renews a labelled Lease, and keeps the label");
        await kube.Admin.OutputAsync("delete", "lease", "colo", "-n", ns);
        await Eventually.TrueAsync(
            async () => (await kube.Admin.OutputAsync("get", "lease", "-n", ns, "-o", "name")).Contains("colo", StringComparison.Ordinal),
            "made again");
        int more = first.Acts + 50;
        await Eventually.TrueAsync(() => first.Acts >= more, "the first goes on");
        second.Acts.ShouldBe(0);
        first.LostReason.ShouldBeNull();
    }

    [Fact]
    public async Task One_of_many_that_start_together_leads()
    {
        string ns = await kube.NewNamespaceAsync();

        // On a busy machine, a short Lease could expire, and a second candidate would rightly lead.
        IEnumerable<LeaderElectionOptions> options = Enumerable.Range(0, 5).Select(
            i => Options(ns, $"candidate-{i}") with { LeaseDuration = TimeSpan.FromHours(1), RenewDeadline = TimeSpan.FromMinutes(10) });
        Candidate[] all = [.. options.Select(each => new Candidate(client, each, TimeProvider.System))];
        await Eventually.TrueAsync(() => all.Any(c => c.Acts > 50), "one leads");
        all.Count(c => c.Acts > 0).ShouldBe(1);
        foreach (Candidate candidate in all)
        {
            await candidate.DisposeAsync();
        }
    }

    [Fact]
    public async Task A_restarted_leader_takes_its_own_Lease_at_once()
    {
        string ns = await kube.NewNamespaceAsync();
        await new ResourceClient<V1Lease>(client, ResourceTypes.Leases).CreateAsync(
            ns,
            new JsonObject
            {
                ["apiVersion"] = "coordination.k8s.io/v1",
                ["kind"] = "Lease",
                ["metadata"] = new JsonObject { ["name"] = "colo", ["namespace"] = ns },
                ["spec"] = new JsonObject { ["holderIdentity"] = "pod", ["leaseDurationSeconds"] = 3600 },
            },
            default);
        await using Candidate other = new(client, ns, "other-pod", TimeProvider.System);
        await using Candidate again = new(client, ns, "pod", TimeProvider.System);
        await Eventually.TrueAsync(() => again.Acts > 0, "it leads again");
        other.Acts.ShouldBe(0);
    }

    [Fact]
    public async Task A_holder_that_is_known_to_be_gone_is_replaced_before_its_Lease_expires()
    {
        string ns = await kube.NewNamespaceAsync();
        await using Forwarder forwarder = new(kube.Server.Address);
        using k8s.Kubernetes through = Cluster.Connect(kube.Server, forwarder.Address);
        await using Candidate first = new(through, LongOptions(ns, "first"), TimeProvider.System);
        await Eventually.TrueAsync(() => first.Acts > 0, "the first leads");
        await using Candidate knowing = new(
            client, LongOptions(ns, "knowing") with { IsHolderGone = (holder, _) => holder == "first" }, TimeProvider.System);
        await using Candidate waiting = new(client, LongOptions(ns, "waiting"), TimeProvider.System);

        // While it renews, no evidence against it counts.
        for (int i = 0; i < 5; i++)
        {
            DateTime? renewed = (await LeaseAsync(ns)).Spec.RenewTime;
            await Eventually.TrueAsync(async () => (await LeaseAsync(ns)).Spec.RenewTime > renewed, "it renews");
        }

        knowing.Acts.ShouldBe(0);

        forwarder.Cut();
        await Eventually.TrueAsync(() => knowing.Acts + waiting.Acts > 0, "a standby takes over");
        (await LeaseAsync(ns)).Spec.HolderIdentity.ShouldBe("knowing");
        forwarder.Heal();
        await Eventually.TrueAsync(() => first.LostReason is not null, "who was given up wrongly gives up too");
    }

    [Fact]
    public void Times_that_would_let_two_lead_are_refused() =>
        Should.Throw<ArgumentException>(() => new LeaderElectionService(
            client, Options("ns", "x") with { RenewDeadline = Duration }, TimeProvider.System, NullLogger.Instance));

    private static LeaderElectionOptions Options(string ns, string identity) => new()
    {
        Namespace = ns,
        Name = "colo",
        Identity = identity,
        LeaseDuration = Duration,
        RenewDeadline = RenewDeadline,
        RetryPeriod = TimeSpan.FromSeconds(0.5),
    };

    /// <summary>A third of the duration is still many renewals.</summary>
    private static LeaderElectionOptions LongOptions(string ns, string identity) =>
        Options(ns, identity) with { LeaseDuration = TimeSpan.FromSeconds(15), RenewDeadline = TimeSpan.FromSeconds(10) };

    private static LeaderElectionOptions HourOptions(string ns) =>
        Options(ns, "standby") with { LeaseDuration = TimeSpan.FromHours(1), RenewDeadline = TimeSpan.FromMinutes(10) };

    private async Task WriteLeaseAsync(string ns, string holder, DateTime renewed)
    {
        ResourceClient<V1Lease> leases = new(client, ResourceTypes.Leases);
        JsonObject lease = new()
        {
            ["metadata"] = new JsonObject { ["name"] = "colo" },
            ["spec"] = new JsonObject { ["holderIdentity"] = holder, ["renewTime"] = $"{renewed:yyyy-MM-ddTHH:mm:ss.ffffff}Z" },
        };
        await (await leases.FindAsync(new(ns, "colo"), default) is null
            ? leases.CreateAsync(ns, lease, default)
            : leases.MergePatchAsync(new(ns, "colo"), lease, null, default));
    }

    private async Task<V1Lease> LeaseAsync(string ns) =>
        (await new ResourceClient<V1Lease>(client, ResourceTypes.Leases).GetAsync(new ObjectKey(ns, "colo"), default)).Value;

    /// <summary>A candidate that acts every few milliseconds, and checks IsLeader before each action.</summary>
    private sealed class Candidate : IAsyncDisposable
    {
        private readonly CancellationTokenSource stop = new();
        private readonly LeaderElectionService election;
        private readonly Task running;
        private int acts;
        private long firstAct;
        private long lastAct;

        public Candidate(k8s.Kubernetes client, string ns, string identity, TimeProvider time)
            : this(client, Options(ns, identity), time)
        {
        }

        public Candidate(k8s.Kubernetes client, LeaderElectionOptions options, TimeProvider time)
        {
            election = new LeaderElectionService(client, options, time, NullLogger.Instance, reason => LostReason = reason);
            running = election.RunAsync(ActAsync, stop.Token);
        }

        public string? LostReason { get; private set; }

        public bool IsLeader => election.IsLeader;

        public int Acts => Volatile.Read(ref acts);

        public long FirstAct => Volatile.Read(ref firstAct);

        public long LastAct => Volatile.Read(ref lastAct);

        public Task Running() => running;

        public Task WaitUntilLeadingAsync() => election.WaitUntilLeadingAsync(default);

        public async ValueTask DisposeAsync()
        {
            await stop.CancelAsync();
            try
            {
                await running;
            }
            catch (LeadershipLostException)
            {
                // LostReason reports it.
            }

            stop.Dispose();
        }

        private async Task ActAsync(CancellationToken token)
        {
            while (!token.IsCancellationRequested)
            {
                // Take the time before the check, so that it lies within the deadline even if the thread is delayed.
                long now = Stopwatch.GetTimestamp();
                if (election.IsLeader)
                {
                    Interlocked.CompareExchange(ref firstAct, now, 0);
                    Volatile.Write(ref lastAct, now);
                    Interlocked.Increment(ref acts);
                }

                await Task.Delay(5, CancellationToken.None);
            }
        }
    }

    /// <summary>A standby that has seen the Lease once, and polls only when the test says so.</summary>
    private sealed record Polled(LeaseCandidate Candidate, JumpingTime Time, Forwarder Network, IDisposable Client) : IAsyncDisposable
    {
        public static async Task<Polled> StartAsync(KubeApiServerFixture kube, LeaderElectionOptions options)
        {
            (JumpingTime time, Forwarder network) = (new(), new(kube.Server.Address));
            k8s.Kubernetes through = Cluster.Connect(kube.Server, network.Address);
            Polled standby = new(new(through, options, time, NullLogger.Instance), time, network, through);
            (await standby.TryAcquireAsync()).ShouldBeFalse();
            return standby;
        }

        public Task<bool> TryAcquireAsync() => Candidate.TryAcquireAsync(default);

        public async Task MissAsync(TimeSpan outage)
        {
            Network.Cut();
            (await TryAcquireAsync()).ShouldBeFalse();
            Time.Jump(outage);
            Network.Heal();
        }

        public ValueTask DisposeAsync()
        {
            Client.Dispose();
            return Network.DisposeAsync();
        }
    }

    /// <summary>The system clock plus a jump, as a process sees it after SIGSTOP and SIGCONT.</summary>
    private sealed class JumpingTime : TimeProvider
    {
        private long ahead;

        public override long GetTimestamp() => base.GetTimestamp() + Volatile.Read(ref ahead);

        public void Jump(TimeSpan by) => Interlocked.Add(ref ahead, (long)(by.TotalSeconds * TimestampFrequency));
    }
}
