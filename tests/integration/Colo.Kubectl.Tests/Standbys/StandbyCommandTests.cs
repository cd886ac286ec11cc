using System.Text.Json.Nodes;
using Colo.Cli;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Output;
using Colo.Cli.Ui;
using Colo.Contracts;
using Colo.KubectlTests.Doctor;
using Colo.Testing;
using Colo.Testing.Kube;
using static Colo.Contracts.WorkloadPhase;

namespace Colo.KubectlTests.Standbys;

public sealed class StandbyCommandTests(StandbyServer kube) : IClassFixture<StandbyServer>
{
    private const string Vms = ProtectedVirtualMachine.Plural;

    private static readonly TimeSpan Old = TimeSpan.FromHours(50.5);

    [Fact]
    public async Task The_status_says_what_would_be_lost_what_is_proven_and_what_needs_attention()
    {
        StandbySite site = await kube.NewSiteAsync();
        StandbyWorkload erp = site.Workload("erp", Following, Old);
        string hint = string.Join(' ', Enumerable.Repeat("Create the bridge.", 9));
        await site.ReportAsync(new StandbyStatus
        {
            Workloads =
            [
                erp, site.Workload("moved", Following, Old) with { HandedOver = true }, site.Workload("new", Copying),
                site.Workload("own", Active, Old), site.Workload("ahead", Following, -Old),
                site.Workload("db", Blocked, Old, WorkloadKind.Claim) with { Reason = "NoBridge", Message = hint },
            ],
            Drill = new() { Results = [new() { Workload = erp.Id, Reason = "NoBoot", ProvenTime = erp.AppliedTime?.AddDays(-1) }] },
        });

        string text = (await site.Admin.RunAsync("standby", "status")).EnsureSuccess();
        JsonNode json = JsonNode.Parse((await site.Admin.RunAsync("standby", "status", "dr", "-o", "json")).EnsureSuccess())!;

        text.ShouldContain("\nReady: The summary.");
        text.ShouldMatch("vm/erp +Following +2d2h +3d2h old\n");
        text.ShouldMatch("vm/moved +Following +nothing +none\n");
        text.ShouldMatch("vm/new +Copying +everything +none\n");
        text.ShouldMatch("vm/own +Active +- +-\n");
        text.ShouldMatch("vm/ahead +Following +unknown +none\n");
        text.ShouldContain("pvc/db: NoBridge: Create the bridge.");
        text.ShouldContain("vm/erp: The last drill has failed (NoBoot)");
        text.Split('\n').ShouldAllBe(line => line.Length <= 80);
        json["workloads"]!.AsArray().Select(workload => (string?)workload!["loss"])
            .ShouldBe(["LaterWrites", "Nothing", "Everything", null, "Unknown", "LaterWrites"]);
        ((long)json["workloads"]![0]!["lossSeconds"]!).ShouldBeGreaterThanOrEqualTo((long)Old.TotalSeconds);
    }

    [Fact]
    public async Task A_status_that_may_be_outdated_is_never_ready()
    {
        StandbySite site = await kube.NewSiteAsync();
        await ExpectAsync(ExitCode.Ok, "has not reported");
        await site.ReportAsync();
        await site.PatchAsync(Standby.Plural, "dr", "'spec': {'maxAge': '1h'}");
        await ExpectAsync(ExitCode.Ok, "older than the last change");
        await site.PatchAsync(Standby.Plural, "dr/status", "'status': {'observedGeneration': 2}");
        await site.RenewLeaseAsync(DateTimeOffset.UtcNow - Old);
        await ExpectAsync(ExitCode.NotRunning, "No operator runs. This status is 2d2h old.");
        await site.DeleteAsync("leases", "colo-operator");
        await ExpectAsync(ExitCode.Ok, "may be outdated");

        async Task ExpectAsync(int code, string reason)
        {
            ToolResult result = await site.Admin.RunAsync("standby", "status", "-o", "yaml");
            result.ExitCode.ShouldBe(code, result.Error);
            result.Output.ShouldContain("ready: Unknown");
            result.Output.ShouldContain(reason);
        }
    }

    [Fact]
    public async Task A_missing_an_ignored_or_an_ambiguous_Standby_and_missing_rights_are_named()
    {
        (StandbySite site, StandbySite tenant) = (await kube.NewSiteAsync(), await kube.NewSiteAsync());
        await tenant.DeleteAsync(ColoNode.Plural, "node-a");
        await Task.WhenAll(site.AddStandbyAsync("second"), tenant.AddStandbyAsync("second"));
        Coloctl stranger = new(await kube.Server.KubeconfigForUserAsync("stranger"), site.Namespace);

        (await site.Admin.RunAsync("standby", "status", "second", "-n", "")).EnsureSuccess().ShouldStartWith($"Standby {site.Namespace}/");
        Fails(await site.Admin.RunAsync("standby", "promote", "--yes"), ExitCode.Usage, "there are several Standbys");
        Fails(await site.Admin.RunAsync("standby", "status", "third"), ExitCode.Usage, "there is no Standby 'third'");
        Fails(await tenant.Admin.RunAsync("standby", "demote", "dr", "--yes"), ExitCode.Usage, "not in the operator's namespace");
        Fails(await stranger.RunAsync("standby", "status"), ExitCode.Failed, "no access: User \"stranger\" cannot list");
    }

    [Fact, Trait("Run", "rare")]
    public async Task Without_the_CRD_it_says_what_to_install()
    {
        await using KubeApiServer bare = await KubeApiServer.StartAsync();

        Fails(await new Coloctl(bare.AdminKubeconfig, "default").RunAsync("standby", "status"), ExitCode.NotRunning, "the Standby CRD");
    }

    [Fact]
    public async Task A_promotion_waits_for_the_VMs_that_should_run_and_ends_with_the_times_of_the_states()
    {
        StandbySite site = await kube.NewSiteAsync();
        await Task.WhenAll(site.AddVmAsync("erp", runs: true), site.AddVmAsync("off", runs: false));
        StandbyWorkload erp = site.Workload("erp", Following) with { AppliedTime = DateTimeOffset.UnixEpoch };
        await site.ReportAsync(erp, erp with { Name = "off" });
        await using RunningTool command = site.Admin.Start([], "standby", "promote", "--yes", "--as-is", "--skip-unready", "--force");

        string request = await site.UntilRequestedAsync();
        await site.AnswerAsync(request, StandbyStep.Running, "applying a backup");
        await UntilPrintedAsync(command, "dr: Running: applying a backup");
        await site.ReportAsync(
            site.Workload("erp", Active) with { PromotedTime = erp.AppliedTime },
            site.Workload("off", Active) with { BackupTime = DateTimeOffset.UtcNow }, site.Workload("left", Copying));
        await site.PatchAsync(Vms, "erp/status", "'status': {'observedGeneration': 1, 'message': 'pulling the image'}");
        await site.AnswerAsync(request, StandbyStep.Done, "2 are promoted");
        await UntilPrintedAsync(command, "vm/erp: pulling the image");
        command.Output.ShouldNotContain("is done");
        await site.PatchAsync(Vms, "erp/status", """
            'status': {
              'record': {'primary': {'node': 'node-a', 'token': 1}}, 'conditions': [{'type': 'Ready', 'status': 'True', 'reason': 'Runs'}]}
            """);

        request.ShouldMatch("^promote [^ ]+ as-is skip-unready force$");
        (await command.WaitAsync()).EnsureSuccess().ShouldMatch(
            "(?s)vm/erp +Following +[0-9]+d.*is done. 2 are promoted.*erp +Active +1970-01-01 00:00:00Z\n.*off +Active +-");
        (await site.Admin.RunAsync("standby", "promote", "--as-is", "--skip-unready", "--force", "--yes", "--wait=false")).EnsureSuccess();
        (await site.RequestAsync()).ShouldNotBe(request, "a workload that was left out may be ready now");
    }

    [Fact]
    public async Task A_repeated_command_continues_the_request_and_other_options_make_a_new_one()
    {
        StandbySite site = await kube.NewSiteAsync();
        await site.AddVmAsync("erp", runs: false);
        await site.ReportAsync(site.Workload("erp", Active));
        Fails(await site.Admin.RunAsync("standby", "promote", "--yes", "--timeout=1ms"), ExitCode.TimedOut, "no answer within");
        string first = await site.UntilRequestedAsync();
        await site.AnswerAsync(first, StandbyStep.Running, "applying a backup");

        Fails(await site.Admin.RunAsync("standby", "promote", "--timeout=1ms"), ExitCode.TimedOut, "and it continues");
        await site.AnswerAsync(first, StandbyStep.Done, "");
        (await site.Admin.RunAsync("standby", "promote")).EnsureSuccess().ShouldContain("is done");
        (await site.RequestAsync()).ShouldBe(first);

        Task<ToolResult> refused = site.Admin.RunAsync("standby", "promote", "--yes", "--as-is");
        string second = await site.UntilRequestedAsync(first);
        await site.AnswerAsync(second, StandbyStep.Refused, "erp has no state");
        Fails(await refused, ExitCode.Failed, "was refused, and nothing was changed: erp has no state");

        Task<ToolResult> replaced = site.Admin.RunAsync("standby", "promote", "--yes", "--as-is");
        await site.UntilRequestedAsync(second);
        await site.PatchAsync(Standby.Plural, "dr", $"'metadata': {{'annotations': {{'{StandbyRequest.Annotation}': '{first}'}} }}");
        Fails(await replaced, ExitCode.Failed, "was replaced or removed");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_VM_that_does_not_boot_fails_the_promotion_after_its_result()
    {
        StandbySite site = await kube.NewSiteAsync();
        await site.AddVmAsync("erp", runs: true);
        await site.PatchAsync(Vms, "erp/status", "'status': {'observedGeneration': 1, 'message': 'no node has room'}");
        await site.ReportAsync(site.Workload("erp", Active, Old));

        Task<ToolResult> command = site.Admin.RunAsync("standby", "promote", "--yes", "--timeout=5s");
        await site.AnswerAsync(await site.UntilRequestedAsync(), StandbyStep.Done, "");

        Fails(await command, ExitCode.TimedOut, $"these VMs do not run yet:\n  {site.Namespace}/erp: no node has room");
        (await command).Output.ShouldContain("STATE OF");
    }

    [Fact]
    public async Task Without_a_terminal_a_demotion_needs_the_flag_and_it_names_the_pods_of_its_claims()
    {
        StandbySite site = await kube.NewSiteAsync();
        await site.ReportAsync(site.Workload("db", Active, kind: WorkloadKind.Claim));
        await site.CreateAsync("pods", "Pod", "postgres", """
            'spec': {'containers': [{'name': 'a', 'image': 'a'}], 'volumes': [{'name': 'a', 'persistentVolumeClaim': {'claimName': 'db'}}]}
            """);

        Fails(await site.Admin.RunWithAsync([], "standby", "demote"), ExitCode.Usage, "confirm with --yes");
        (await site.RequestAsync()).ShouldBeNull();

        Task<ToolResult> command = site.Admin.RunAsync("standby", "demote", "--yes");
        string request = await site.UntilRequestedAsync();
        await site.AnswerAsync(request, StandbyStep.Done, "1 is handed over");

        request.ShouldStartWith("demote ");
        (await command).EnsureSuccess().ShouldContain("is done. 1 is handed over");
        (await command).Error.ShouldContain("pvc/db: stop the pods that use it: postgres");
    }

    [Theory, Trait("Run", "rare")]
    [InlineData("y\n", true)]
    [InlineData("\n", false)]
    [InlineData("\x03", false)]
    public async Task On_a_terminal_only_a_yes_after_the_states_makes_the_request(string keys, bool requests)
    {
        StandbySite site = await kube.NewSiteAsync();
        await site.ReportAsync(site.Workload("erp", Following, Old));
        await using RunningTool terminal = Pty.Start(site.Admin.CommandLine("standby promote --wait=false"));
        await Eventually.TrueAsync(() => terminal.Output.Contains("are lost.", StringComparison.Ordinal), "it warns before its question");
        terminal.Output.ShouldContain("2d2h");

        await terminal.Process.StandardInput.WriteAsync(keys);
        await terminal.Process.StandardInput.FlushAsync();

        ((await terminal.WaitAsync()).ExitCode == ExitCode.Ok).ShouldBe(requests);
        (await site.RequestAsync() is not null).ShouldBe(requests);
    }

    [Fact]
    public async Task A_held_VM_is_not_started_and_no_view_shows_it_or_its_volume_as_usable()
    {
        const string Notice = "The Standby dr keeps it as a copy", Label = $"'metadata': {{'labels': {{'{StandbyHold.Label}': 'dr'}} }}";
        StandbySite site = await kube.NewSiteAsync();
        await site.AddVmAsync("erp", runs: false);
        JsonObject filling = ColoCluster.Protected(), superseded = ColoCluster.Protected();
        (filling["phase"], filling["fill"]) = ("Provisioning", new JsonObject { ["step"] = "Copying" });
        superseded["conditions"] = JsonNode.Parse("""[{"type": "Superseded", "status": "True", "reason": "R", "message": "B has it"}]""");
        await ColoCluster.CreateVolumeAsync(kube.Server, site.Namespace, "erp", filling);
        await ColoCluster.CreateVolumeAsync(kube.Server, site.Namespace, "old", superseded);
        await Task.WhenAll(site.PatchAsync(Vms, "erp", Label), site.PatchAsync(ReplicatedVolume.Plural, "erp", Label));
        using ClusterConnection cluster =
            ClusterConnection.Open(kube.Server.AdminKubeconfig, null, site.Namespace, WaitOptions.ReadTimeout);

        Fails(await site.Admin.RunAsync("vm", "start", "erp"), ExitCode.Failed, Notice);
        (await cluster.Vms.GetAsync("erp", TestContext.Current.CancellationToken)).Spec.Running.ShouldBeFalse();
        (await site.Admin.RunAsync("vm", "status", "erp")).EnsureSuccess().ShouldContain(Notice);
        (await site.Admin.RunAsync("status", "erp")).EnsureSuccess().ShouldContain(Notice);
        (await site.Admin.RunAsync("status", "old")).EnsureSuccess().ShouldContain("B has it");
        (await site.Admin.RunAsync("status")).Error.ShouldMatch($"(?s)for erp: {Notice}.*for old: Another site has taken it over");

        Overview page = await new ClusterSource(cluster, wantsAll: false, []).ReadAsync(TestContext.Current.CancellationToken);
        (page.Vms[0].Severity, page.Volumes[0].Severity).ShouldBe((Severity.Idle, Severity.Idle));
        page.Vms[0].Actions.Concat(page.Volumes[0].Actions).ShouldAllBe(action => action.Obstacle != null);
        page.Vms[0].Message.ShouldStartWith(Notice);
        page.Volumes[0].Message.ShouldStartWith(Notice);
        page.Volumes[1].Warnings.ShouldBe(["B has it"]);
    }

    [Fact]
    public async Task A_report_has_the_states_of_a_Standby_but_no_foreign_annotation()
    {
        StandbySite site = await kube.NewSiteAsync();
        await site.PatchAsync(Standby.Plural, "dr", "'metadata': {'annotations': {'a': 'hunter2'}}, 'spec': {'bridges': {'br0': 'br7'}}");
        await site.ReportAsync(site.Workload("erp", Following) with { AppliedTime = DateTimeOffset.UnixEpoch.AddDays(1) });

        string standbys = (await ReportTests.ReportAsync(site.Admin))["resources/standbys.yaml"];

        standbys.ShouldContain("br0: br7");
        standbys.ShouldContain("1970-01-02");
        standbys.ShouldNotContain("hunter2");
    }

    private static Task UntilPrintedAsync(RunningTool command, string text) =>
        Eventually.TrueAsync(() => command.Error.Contains(text, StringComparison.Ordinal), text);

    private static void Fails(ToolResult result, int code, string text)
    {
        result.ExitCode.ShouldBe(code, result.Error);
        result.Error.ShouldContain(text);
    }
}
