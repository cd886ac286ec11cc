using Colo.Agent.Service;
using Colo.Contracts;
using Microsoft.Extensions.Time.Testing;

namespace Colo.Agent.Tests;

public sealed class UsageLogTests : IDisposable
{
    private readonly FakeTimeProvider time = new();
    private readonly UsageLog log;

    public UsageLogTests() => log = new(replicas: null!, time);

    [Fact]
    public void A_step_has_the_rate_and_the_mean_latency_since_the_one_before()
    {
        Record(Volume("a", writes: 100, seconds: 1));
        Record(Volume("a", writes: 600, seconds: 2));
        time.Advance(TimeSpan.FromSeconds(3));

        UsageStep step = StepsOf("team/a/a").ShouldHaveSingleItem();

        (step.AgeSeconds, step.OperationsPerSecond["write"], step.OperationsPerSecond["read"]).ShouldBe((3, 100, 0));
        step.LatencySeconds.ShouldHaveSingleItem().ShouldBe(new("write", 0.002));
        step.HasProcessors.ShouldBeFalse();
        StepsOf("other-team/a/a").ShouldBeEmpty();
    }

    [Fact]
    public void A_replica_that_was_opened_again_or_was_a_secondary_leaves_a_gap()
    {
        Record(Volume("a", 500));
        Record(Volume("a", 10));
        Record(Volume("a", 20));
        Record(Volume("a", 20, role: Role.Secondary));
        Record(Volume("a", 90));

        StepsOf("team/a/a").Select(step => (step.AgeSeconds, step.OperationsPerSecond["write"])).ShouldBe([(10.0, 2.0)]);
    }

    [Fact]
    public void A_vm_has_the_sum_of_its_disks_for_as_long_as_it_reports()
    {
        Record(Volume("a", 0), Volume("b", 0), Volume("foreign", 0));
        log.Notice(new() { VmUid = "vm", Disks = { "a", "b" } }, new() { Processors = 1.5 });
        log.Notice(new() { VmUid = "secondary", Disks = { "a" } }, new());
        Record(Volume("a", 5), Volume("b", 10), Volume("foreign", 100));
        Record(Volume("a", 50), Volume("b", 10));

        UsageStep step = log.Read(new() { VmUid = "vm" }).Steps.ShouldHaveSingleItem();

        (step.Processors, step.OperationsPerSecond["write"]).ShouldBe((1.5, 3));
        log.Read(new() { VmUid = "secondary" }).Steps.ShouldBeEmpty();
    }

    [Fact]
    public void It_keeps_ten_minutes()
    {
        for (int step = 0; step < 200; step++)
        {
            Record(Volume("a", step));
        }

        StepsOf("team/a/a")[0].AgeSeconds.ShouldBe(600);
        time.Advance(TimeSpan.FromMinutes(10));
        Record();
        StepsOf("team/a/a").ShouldBeEmpty();
    }

    public void Dispose() => log.Dispose();

    private static VolumeStatus Volume(string name, long writes, double seconds = 0, Role role = Role.Primary) => new()
    {
        Namespace = "team",
        Name = name,
        Uid = name,
        Role = role,
        Io = new() { Write = new() { Requests = writes, Seconds = seconds } },
    };

    private void Record(params VolumeStatus[] volumes)
    {
        time.Advance(TimeSpan.FromSeconds(5));
        log.Record(volumes);
    }

    private UsageStep[] StepsOf(string volume) => [.. log.Read(new() { Volume = volume }).Steps];
}
