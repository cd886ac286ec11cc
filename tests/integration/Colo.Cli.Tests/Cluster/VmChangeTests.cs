using Colo.Cli.Vms;
using Colo.Contracts;

namespace Colo.Cli.Tests.Cluster;

public sealed class VmChangeTests
{
    private static readonly DateTimeOffset Now = new(2026, 1, 2, 3, 4, 5, TimeSpan.Zero);
    private static readonly VmFailover ToB = new() { Node = "b", Reason = "it was requested", StartTime = Now };
    private static readonly RequestStatus Accepted = new() { Verb = "failover", Outcome = RequestOutcome.Accepted, Time = Now };

    private static readonly VmRecord Pair = new()
    {
        Primary = new() { Node = "a", Token = 1 },
        Secondary = new() { Node = "b", Token = 2, Stage = InstanceStage.InSync },
    };

    [Fact]
    public void A_failover_succeeds_only_when_the_VM_runs_on_the_other_node()
    {
        ResultOf(Pair).ShouldBeNull();
        ResultOf(Pair with { LastRequest = Accepted, Failover = ToB }).ShouldBeNull();
        ResultOf(Pair with { LastRequest = Accepted, LastFailover = ToB with { Duration = Duration.FromSeconds(1.5) } })
            .ShouldBe(new(IsSuccess: true, "is done: the VM continued on b after 1.5 s, because it was requested"));
    }

    [Fact]
    public void A_failover_fails_if_it_is_refused_or_given_up_or_reboots_a_VM_in_lockstep()
    {
        ResultOf(Pair with { LastRequest = Accepted with { Outcome = RequestOutcome.Refused, Message = "Stopped" } })
            .ShouldBe(new(IsSuccess: false, "was refused: Stopped"));
        ResultOf(Pair with { LastRequest = Accepted })!.IsSuccess.ShouldBeFalse();
        ResultOf(Pair with { LastRequest = Accepted, LastFailover = ToB with { Reboots = true } })!.IsSuccess.ShouldBeFalse();
    }

    [Fact]
    public void The_target_of_a_migration_travels_in_the_annotation()
    {
        VmChange change = VmChange.Migrate("migrate", Vm(Pair), Now, node: "c");

        change.MergePatch.ToString().ShouldContain("migrate=c 2026-01-02T03:04:05Z");
        Installation.VmRequestAnnotation.TakeFrom(change.MergePatch).ShouldBe(new("migrate", Now) { Node = "c" });
    }

    [Fact]
    public void A_local_failover_that_reboots_the_VM_succeeds() =>
        VmChange.FailOver("failover", Vm(Pair), Now, acceptsReboot: true)
            .ResultIn(new() { Record = Pair with { LastRequest = Accepted, LastFailover = ToB with { Reboots = true } } })!
            .IsSuccess.ShouldBeTrue();

    [Fact]
    public void The_answer_to_a_request_of_the_same_second_is_not_mistaken_for_the_new_one()
    {
        ProtectedVirtualMachine vm = Vm(Pair with { LastRequest = Accepted, LastFailover = ToB });

        VmChange change = VmChange.Request("failover", vm, Now.AddMilliseconds(300));

        ((string?)change.MergePatch["metadata"]!["annotations"]!["colo.dev/vm-request"]).ShouldBe("failover 2026-01-02T03:04:06Z");
        change.ResultIn(vm.Status!).ShouldBeNull();
    }

    [Fact]
    public void The_status_names_both_nodes_and_passes_no_escape_sequence_to_the_terminal()
    {
        string text = VmStatusView.Of([Vm(Pair with { PrimaryFailure = new() { Message = "\e[2J" } })]);

        text.ShouldMatch(@"Primary: +a, term 0\n +Secondary: +b, in lockstep\n");
        text.ShouldNotContain('\e');
    }

    [Fact]
    public void A_restart_is_done_only_when_a_later_term_is_ready()
    {
        VmChange change = VmChange.Restart(Vm(Pair), Now);
        VmRecord accepted = Pair with { LastRequest = Accepted with { Verb = "restart" } };
        VolumeCondition[] ready = [new() { Type = ConditionType.Ready, Status = "True", Reason = "Running" }];

        change.ResultIn(new() { Record = accepted, Conditions = ready }).ShouldBeNull();
        change.ResultIn(new() { Record = accepted with { Term = 1 } }).ShouldBeNull();
        change.ResultIn(new() { Record = accepted with { Term = 1, ShutdownTime = Now }, Conditions = ready }).ShouldBeNull();
        change.ResultIn(new() { Record = accepted with { Term = 1 }, Conditions = ready }).ShouldNotBeNull().IsSuccess.ShouldBeTrue();
    }

    [Fact]
    public void The_status_shows_the_hardware_and_all_addresses_within_80_columns()
    {
        string[] addresses = [.. Enumerable.Range(1, 9).Select(i => $"2001:db8:1234:5678::{i}")];

        string text = VmStatusView.Of([Vm(Pair) with { Status = new() { Addresses = addresses } }], wraps: true);

        text.ShouldContain("version 1, BIOS");
        addresses.ShouldAllBe(address => text.Contains(address, StringComparison.Ordinal));
        text.Split('\n').ShouldAllBe(line => line.Length <= 80);
    }

    private static VmChangeResult? ResultOf(VmRecord record) =>
        VmChange.Request("failover", Vm(Pair), Now).ResultIn(new() { Record = record });

    private static ProtectedVirtualMachine Vm(VmRecord record) => new()
    {
        Metadata = new() { Name = "erp" },
        Spec = new() { Memory = new(128 << 20), Disks = [new() { Name = "root", Volume = "erp-root" }] },
        Status = new() { Record = record },
    };
}
