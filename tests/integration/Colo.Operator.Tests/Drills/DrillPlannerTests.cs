using Colo.Contracts;
using Colo.Operator.Drills;
using Colo.Testing;
using static Colo.Operator.Drills.StepOutcome;

namespace Colo.Operator.Tests.Drills;

public sealed class DrillPlannerTests
{
    private const string Vm = "shop/vm/db", Claim = "shop/pvc/files";

    private static readonly DateTimeOffset Noon = new(2027, 1, 8, 12, 0, 0, TimeSpan.Zero);
    private static readonly Ended Passed = new(null, "Fine.");

    private DrillSpec spec = new();
    private DrillStatus status = new();
    private StandbyWorkload[] workloads = [Workload(WorkloadKind.Vm, "db"), Workload(WorkloadKind.Claim, "files")];
    private string? request;
    private DateTimeOffset now = Noon;
    private int drills;

    private DrillInput Input => new(
        new()
        {
            Metadata = new()
            {
                Name = "site",
                Annotations = request is null ? null : new Dictionary<string, string> { [DrillRequest.Annotation] = request },
            },
            Spec = new() { Target = "offsite", Drill = spec },
            Status = new() { Workloads = workloads, Drill = status },
        },
        now, $"id{++drills}");

    [Fact]
    public void Each_workload_has_a_drill_after_its_first_state_and_then_once_for_each_due_time()
    {
        spec = spec with { TimeZone = "Europe/Berlin" };
        workloads[1] = workloads[1] with { Phase = WorkloadPhase.Copying };
        RunAll().ShouldBe([Vm]);
        workloads[1] = workloads[1] with { Phase = WorkloadPhase.Following };
        RunAll().ShouldBe([Claim]);
        status.NextTime.ShouldBe(Noon.AddHours(14));

        now = Noon.AddHours(14).AddSeconds(-1);
        RunAll().ShouldBeEmpty();
        now = Noon.AddDays(30);
        RunAll().ShouldBe([Claim, Vm], ignoreOrder: true);
    }

    [Fact]
    public void A_suspended_schedule_runs_each_request_once()
    {
        spec = spec with { Suspend = true };
        RunAll().ShouldBeEmpty();
        status.NextTime.ShouldBeNull();

        request = new DrillRequest(ReadsData: true, [Claim, "no/vm/such"]).Format(now);
        Plan().Requested.ShouldBe([new() { Workload = Claim, ReadsData = true }]);
        RunAll().ShouldBe([Claim]);
        RunAll().ShouldBeEmpty();
    }

    [Fact]
    public void A_request_is_not_answered_by_a_drill_that_began_before_it()
    {
        string former = Plan().Running!.Id;
        request = "again";

        Plan().Running!.Id.ShouldNotBe(former);
    }

    [Theory]
    [InlineData("61 * * * *", "UTC", "spec.drill.cron")]
    [InlineData("0 3 * * *", "Mars/Olympus", "spec.drill.timeZone")]
    public void An_invalid_schedule_is_named_and_stops_only_the_repetitions(string cron, string zone, string field)
    {
        spec = spec with { Cron = cron, TimeZone = zone };

        RunAll().Count.ShouldBe(2);
        status.Message!.ShouldContain(field);
    }

    [Fact]
    public void A_pause_ends_the_drill_without_a_result_and_the_next_waits_until_its_clones_are_gone()
    {
        Plan().Running.ShouldNotBeNull();

        status = DrillPlanner.Plan(Input with { Pause = "A promotion." });
        (status.Running, status.Message, status.Results.Count).ShouldBe((null, "A promotion.", 0));
        DrillPlanner.Plan(Input with { HasFormerClones = true }).Running.ShouldBeNull();
        Plan().Running!.Workload.ShouldBe(Vm);
    }

    [Fact]
    public void An_excluded_workload_loses_its_result_and_a_promoted_one_its_drill()
    {
        RunAll();
        request = "now";
        Plan().Running!.Workload.ShouldBe(Vm);

        spec = spec with { Exclude = [Claim] };
        workloads[0] = workloads[0] with { Phase = WorkloadPhase.Active };

        Plan().Running.ShouldBeNull();
        status.Requested.ShouldBeEmpty();
        status.Results.Select(result => result.Workload).ShouldBe([Vm]);
    }

    [Fact]
    public void A_damaged_backup_fails_a_drill_whose_clone_boots_and_the_proven_time_stays()
    {
        RunAll();
        workloads[0] = workloads[0] with { AppliedTime = Noon };
        request = $"now {Vm}";

        Step(new Ended(DrillReason.DamagedBackup, "Damaged."), Passed, Passed);

        DrillResult result = status.Results.Single(one => one.Workload == Vm);
        (result.Reason, result.Message, result.ProvenTime).ShouldBe((DrillReason.DamagedBackup, "Damaged. Fine.", Noon.AddHours(-1)));
    }

    [Fact]
    public void A_step_times_out_only_without_progress_and_not_while_no_operator_ran()
    {
        Ended stuck = new(DrillReason.CannotClone, "Stuck.");
        Step(Passed);
        for (int copied = 1; copied <= 3; copied++)
        {
            now += TimeSpan.FromMinutes(9);
            Step(new Waiting("Copying.", stuck, copied));
        }

        now += TimeSpan.FromMinutes(10);
        DrillPlanner.Apply(Input with { LeadingSince = now.AddMinutes(-1) }, status, new Waiting("", stuck, 3)).Results.ShouldBeEmpty();
        Step(new Waiting("Copying.", stuck, 3));
        status.Results.ShouldHaveSingleItem().Reason.ShouldBe(DrillReason.CannotClone);
    }

    [Fact]
    public void A_drill_whose_snapshot_is_gone_starts_again_only_with_a_newer_state()
    {
        Step(Passed, new Lost("Gone."));
        status.Running!.Step.ShouldBe(DrillStep.Cloning);

        workloads[0] = workloads[0] with { Snapshots = ["newer"] };
        Step(new Lost("Gone."));

        Plan().Running!.Snapshots.ShouldBe(["newer"]);
        status.Results.ShouldBeEmpty();
    }

    [Theory]
    [InlineData(false, 0, false, "", DrillReason.NotBootable)]
    [InlineData(false, 1 << 20, true, "", DrillReason.NotBootable)]
    [InlineData(true, 1 << 20, false, "", DrillReason.NoSignOfBoot)]
    [InlineData(true, 1024, true, "Kernel panic", DrillReason.NoSignOfBoot)]
    [InlineData(true, 1 << 20, false, "Give root password for maintenance\r\nLast login: never", DrillReason.NoSignOfBoot)]
    [InlineData(true, 1 << 20, true, "", null)]
    [InlineData(true, 0, false, "Debian GNU/Linux 13\r\n\r\ndb-1 login: [ 9.1] cloud-init", null)]
    public void A_guest_without_an_agent_passes_only_with_a_login_prompt_or_by_consent(
        bool hasSystem, long writtenBytes, bool lacksAgent, string console, string? reason)
    {
        BootReport report = new()
        {
            IsRunning = true,
            HasSystem = hasSystem,
            WrittenBytes = writtenBytes,
            Console = Google.Protobuf.ByteString.CopyFromUtf8(console),
        };

        StepOutcome outcome = DrillVerdicts.OfBoot(new(), report, lacksAgent, spec.Timeout);

        (outcome is Waiting waiting ? waiting.AtTimeout : (Ended)outcome).Reason.ShouldBe(reason);
        (outcome is Ended).ShouldBe(console.Contains("db-1", StringComparison.Ordinal));
    }

    [Theory]
    [InlineData("Filesystem", DrillReason.CorruptFilesystem)]
    [InlineData("Block", null)]
    public void Data_without_a_superblock_passes_only_in_a_raw_claim(string volumeMode, string? reason) =>
        DrillVerdicts.OfFilesystem(new() { Verdict = FilesystemVerdict.OnlyReadable }, volumeMode).Reason.ShouldBe(reason);

    [Fact]
    public void A_clone_has_the_hardware_of_its_vm_and_nothing_that_ties_it_to_others()
    {
        ProtectedVirtualMachine original = VolumeDocument.FromJson<ProtectedVirtualMachine>(
            """
            {"metadata": {"name": "db", "namespace": "shop", "uid": "seed", "labels": {"backup": "yes"}}, "spec": {
              "running": false, "memory": "2Gi", "tpm": true, "firmware": "Uefi", "startOrder": 1, "antiAffinityGroup": "dbs",
              "protection": {"mode": "Lockstep"}, "cloudInit": {"secretName": "keys"},
              "networks": [{"name": "lan", "bridge": "br0", "ports": [{"port": 5432}]}],
              "disks": [{"name": "tools", "volume": "iso", "device": "Cdrom", "shared": true}, {"name": "root", "size": "1Gi"}]}}
            """);

        ProtectedVirtualMachine clone = new CloneManifests(new() { Name = "site", Namespace = "colo" }, "1f").VmFrom(original);

        VmRules.FaultsOf(clone.Spec).ShouldBeEmpty();
        (clone.Metadata.Namespace, clone.MacSeed, clone.Metadata.Labels!.Keys.Single()).ShouldBe(("colo", "seed", DrillMarks.Label));
        clone.VolumeNames().ShouldBe(["drill-1f-root", "drill-1f-firmware"]);
        clone.Spec.Disks.ShouldHaveSingleItem().Slot.ShouldBe(1);
        (clone.Spec is { Running: true, Tpm: true, Networks: [], CloudInit: null, StartOrder: null, AntiAffinityGroup: null })
            .ShouldBeTrue();
        clone.Spec.Protection.Mode.ShouldBe(ProtectionMode.Restart);
    }

    [Fact]
    public void A_screen_of_noise_is_shrunk_to_the_limit()
    {
        byte[] noise = System.Security.Cryptography.RandomNumberGenerator.GetBytes(1280 * 800);

        Screenshot.Encode(noise, 1280, 800).Length.ShouldBeInRange(Screenshot.MaxBytes / 2, Screenshot.MaxBytes);
    }

    private static StandbyWorkload Workload(WorkloadKind kind, string name) => new()
    {
        Namespace = "shop",
        Kind = kind,
        Name = name,
        Phase = WorkloadPhase.Following,
        AppliedTime = Noon.AddHours(-1),
        Snapshots = [name + "-state"],
    };

    private DrillStatus Plan() => status = DrillPlanner.Plan(Input);

    private void Step(params StepOutcome[] outcomes) =>
        Array.ForEach(outcomes, outcome => status = DrillPlanner.Apply(Input, Plan(), outcome));

    /// <summary>Lets each due drill pass, and returns their workloads.</summary>
    private List<string> RunAll()
    {
        List<string> drilled = [];
        while (Plan().Running is { } run && drilled.Count < 10)
        {
            drilled.AddRange(run.Step == DrillStep.CheckingBackups ? [run.Workload] : []);
            Step(Passed);
        }

        return drilled;
    }
}
