using Colo.Cli.Installation.Cluster;
using k8s.Models;

namespace Colo.Cli.Tests.Cluster;

public sealed class OperatorLeaseTests
{
    private static readonly TimeSpan Long = TimeSpan.FromMinutes(1);

    [Fact]
    public void A_Lease_that_changed_between_the_looks_is_an_operator_that_runs() =>
        OperatorLease.Evaluate([Lease("1")], [Lease("2")], Long).Runs.ShouldBe(true);

    [Fact]
    public void One_that_was_made_meanwhile_is_an_operator_that_runs() =>
        OperatorLease.Evaluate([], [Lease("1")], Long).Runs.ShouldBe(true);

    [Fact]
    public void One_that_did_not_change_for_longer_than_its_duration_is_a_dead_operator() =>
        OperatorLease.Evaluate([Lease("1")], [Lease("1")], Long).Runs.ShouldBe(false);

    [Fact]
    public void One_that_was_not_watched_for_its_duration_is_inconclusive() =>
        OperatorLease.Evaluate([Lease("1")], [Lease("1")], TimeSpan.FromSeconds(2)).Runs.ShouldBeNull();

    [Fact]
    public void One_that_was_given_up_between_the_looks_is_no_operator() =>
        OperatorLease.Evaluate([Lease("1")], [Lease("2", holder: "")], Long).Runs.ShouldBe(false);

    [Fact]
    public void Without_a_Lease_there_is_no_operator() => OperatorLease.Evaluate([], [], Long).Runs.ShouldBe(false);

    [Fact]
    public void Where_they_may_not_be_read_nothing_is_claimed() => OperatorLease.Evaluate(null, null, Long).Runs.ShouldBeNull();

    [Fact]
    public void A_status_that_no_operator_keeps_up_to_date_says_how_old_it_is()
    {
        DateTimeOffset now = DateTimeOffset.UtcNow;
        OperatorLease.Warning([Renewed(now.AddMinutes(-12))], now).ShouldNotBeNull()
            .ShouldStartWith("No operator runs. This status is 12m0s old.");
        OperatorLease.Warning([Renewed(now.AddSeconds(-5), holder: "")], now).ShouldNotBeNull("its operator ended in order");
        OperatorLease.Warning([Renewed(now.AddMinutes(-12)), Renewed(now.AddSeconds(-2))], now).ShouldBeNull("another one runs");
        OperatorLease.Warning([Renewed(now.AddSeconds(-40))], now).ShouldBeNull("the clocks may differ by that");
        OperatorLease.Warning(null, now).ShouldBeNull("they may not be read");
    }

    [Fact]
    public void A_Lease_that_has_just_expired_is_read_twice()
    {
        DateTimeOffset now = DateTimeOffset.UtcNow;
        V1Lease expired = Renewed(now.AddSeconds(-7));
        OperatorLease.SecondReadAfter([expired], now).ShouldBe(TimeSpan.FromSeconds(2));
        OperatorLease.SecondReadAfter([Renewed(now.AddSeconds(-5))], now).ShouldBeNull("it has not expired");
        OperatorLease.SecondReadAfter([Renewed(now.AddMinutes(-12))], now).ShouldBeNull("clock skew does not explain that");

        OperatorLease.Warning([expired], now, before: [expired]).ShouldNotBeNull().ShouldStartWith("No operator runs.");
        V1Lease renewed = Renewed(now.AddSeconds(-7));
        renewed.Metadata.ResourceVersion = "2";
        OperatorLease.Warning([renewed], now, before: [expired]).ShouldBeNull("the operator's clock is behind");
    }

    [Fact]
    public void Without_access_to_Leases_an_old_status_causes_a_warning()
    {
        DateTimeOffset now = DateTimeOffset.UtcNow;
        OperatorLease.Warning(null, now, now.AddMinutes(-16)).ShouldBe("This status is 16m0s old. Check that the operator runs.");
        OperatorLease.Warning(null, now, now.AddSeconds(-800)).ShouldBeNull("that is normal with 2,000 volumes");
        OperatorLease.Warning([Renewed(now)], now, now.AddMinutes(-16)).ShouldBeNull("the Lease shows that an operator runs");
    }

    private static V1Lease Renewed(DateTimeOffset at, string holder = "operator-1")
    {
        V1Lease lease = Lease("1", holder);
        lease.Spec.RenewTime = at.UtcDateTime;
        return lease;
    }

    private static V1Lease Lease(string version, string holder = "operator-1") => new()
    {
        Metadata = new V1ObjectMeta { Name = "colo-operator", NamespaceProperty = "colo-system", Uid = "u", ResourceVersion = version },
        Spec = new V1LeaseSpec { HolderIdentity = holder, LeaseDurationSeconds = 6 },
    };
}
