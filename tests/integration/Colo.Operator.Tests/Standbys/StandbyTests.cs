using Colo.Contracts;
using Colo.Control;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Operator.Tests.Standbys;

public sealed class StandbyTests : TwoSiteTest
{
    [Fact]
    public async Task A_standby_takes_over_a_VM_and_the_former_site_keeps_its_data_and_gets_the_VM_back()
    {
        await First.CreateVmAsync();
        await First.GuestAsync("write -P 1 0 4M");
        await First.BackUpAsync();
        string[] files = FilesInTarget();
        await Second.FollowAsync("'bridges': {'br0': 'br1'},");
        (await Second.CaughtUpAsync()).Conditions[0].Status.ShouldBe("True");
        FilesInTarget().ShouldBe(files, "a standby only reads");
        (await Second.VmAsync(vm => vm.Status?.Reason == VmStatusReason.Standby)).Spec.Networks[0].Bridge.ShouldBe("br1");

        // The promotion finds the second backup by itself. The third write is in none.
        await First.GuestAsync("write -P 2 1M 64k");
        DateTimeOffset taken = (await First.BackUpAsync())[0].Time!.Value;
        await First.GuestAsync("write -P 3 2M 64k");
        await First.StopOperatorAsync();
        await Second.DoAsync("promote");
        (await Second.StatusAsync(_ => true)).Workloads[0].PromotedTime!.Value.ToUnixTimeSeconds().ShouldBe(taken.ToUnixTimeSeconds());
        await ShouldHoldAsync(Second, (0, 1), (1, 2), (2, 1));
        (await Second.VmAsync(vm => StandbyHold.Of(vm.Metadata) is null)).MacSeed.ShouldBe((await First.VmAsync(_ => true)).MacSeed);

        await Second.GuestAsync("write -P 4 3M 64k");
        SnapshotStatus[] continued = await Second.BackUpAsync();
        Directory.GetDirectories(Path.Combine(Target, Site.Namespace)).Length.ShouldBe(2, "the new site continues the repositories");

        await First.SendAsync(
            HttpMethod.Patch,
            $"/apis/coordination.k8s.io/v1/namespaces/{Site.Namespace}/leases/colo-outage",
            "{'spec': {'renewTime': '2020-01-01T00:00:00.000000Z'}}");
        await First.SendAsync(HttpMethod.Patch, $"{Site.Api}/protectedvirtualmachines/shop", "{'spec': {'running': true}}");
        await First.StartOperatorAsync();
        (await First.VmAsync(vm => vm.Status?.Message.Contains("another cluster has taken", StringComparison.Ordinal) == true))
            .Status!.Record.Term.ShouldBe(0, "it has never booted");
        string refused = (await First.BeginBackupAsync(Site.DisksOf("shop"), "shop"))[0];
        await First.Snapshots.ReasonAsync(refused, "PromotedElsewhere");
        await First.FollowAsync("'bridges': {'br1': 'br0'},");
        await First.StatusAsync(status => status.Workloads is [{ Phase: WorkloadPhase.Superseded }]);
        await ShouldHoldAsync(First, (2, 3));

        await First.DoAsync("demote");
        (await First.CaughtUpAsync()).Workloads[0].AppliedTime!.Value.ToUnixTimeSeconds()
            .ShouldBe(continued[0].Time!.Value.ToUnixTimeSeconds());
        await Second.GuestAsync("write -P 5 0 64k");
        await Second.DoAsync("demote");
        (await First.CaughtUpAsync()).Workloads[0].HandedOver.ShouldBe(true);
        await First.DoAsync("promote");
        await ShouldHoldAsync(First, (0, 5), (1, 2), (2, 1), (3, 4));
        (await First.VmAsync(vm => StandbyHold.Of(vm.Metadata) is null)).Spec.Networks[0].Bridge.ShouldBe("br0");
        await First.BackUpAsync();
        (await First.Snapshots.UntilAsync(refused, status => status.Phase == SnapshotPhase.Ready)).Backup?.Reference
            .ShouldBeNull("the replaced content must not become a backup of the new term");

        string saved = (await First.Snapshots.NamesAsync())
            .Single(name => name.StartsWith("shop-data.before-standby", StringComparison.Ordinal));
        await First.Snapshots.RestoreAsync(saved, "own");
        await First.Snapshots.GuestAsync("own", "read -P 3 2M 64k");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_VM_with_three_copies_is_followed_on_two_nodes_and_then_on_three()
    {
        await First.Cluster.HostNodeAsync(Hosted.Agent, "c");
        await First.CreateVmAsync(ofDisks: "'replicas': 3,");
        await UntilThreeCopiesAsync(First);
        await First.GuestAsync("write -P 1 0 4M");
        await First.BackUpAsync();
        await Second.FollowAsync();
        (await Second.CaughtUpAsync()).Conditions[0].Status.ShouldBe("True");

        await Second.Cluster.HostNodeAsync(Hosted.Agent, "c");
        await UntilThreeCopiesAsync(Second);
        await First.GuestAsync("write -P 2 1M 64k");
        await First.BackUpAsync();
        await First.StopOperatorAsync();
        await Second.DoAsync("promote");

        await ShouldHoldAsync(Second, (0, 1), (1, 2), (2, 1));
        await UntilThreeCopiesAsync(Second);
        string uid = (string)(await Second.Cluster.VolumeAsync("shop-data"))["metadata"]!["uid"]!;
        foreach (string letter in (string[])["b", "c"])
        {
            (await Tool.RunAsync("cmp", Second.Cluster["a"].DiskPath(uid), Second.Cluster[letter].DiskPath(uid))).EnsureSuccess();
        }

        static Task UntilThreeCopiesAsync(Site site) =>
            Task.WhenAll(Site.DisksOf("shop").Select(disk => site.Cluster.StatusIsAsync(disk, "copiesInSync", "3")));
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_refused_promotion_changes_nothing_and_names_its_cause()
    {
        await First.CreateVmAsync(more: "'cloudInit': {'secretName': 'login'},");
        await First.CreateVmAsync("taken");
        await First.CreateVmAsync("other", labels: "'tier': 'test'");
        await First.GuestAsync("write -P 1 0 64k");
        await Task.WhenAll(First.BackUpAsync(), First.BackUpAsync("taken"), First.BackUpAsync("other"), Second.CreateVmAsync("taken"));
        await Second.GuestAsync("write -P 9 0 64k", "taken");
        string[] files = FilesInTarget();

        await Second.StartBackupAsync("another-password");
        await Second.FollowAsync(
            "'bridges': {'br0': 'br7'}, 'selector': {'matchExpressions': [{'key': 'tier', 'operator': 'NotIn', 'values': ['test']}]},");
        await Second.StatusAsync(status => status.Conditions[0].Reason == "WrongPassword");
        await RefusedAsync("WrongPassword");

        await Second.StartBackupAsync("the-password-of-the-test");
        await Second.StatusAsync(
            status => status.Workloads is [{ AppliedTime: not null, Reason: "BridgeNotAllowed" }, { Reason: "NameTaken" }]);
        await RefusedAsync("the bridge br7 is not allowed");

        await Second.SendAsync(HttpMethod.Patch, $"{Site.Api}/standbys/{Site.Name}", "{'spec': {'bridges': null}}");
        await Second.StatusAsync(status => status.Workloads[0].Reason == "SecretMissing");
        await RefusedAsync("the Secret login");

        await Second.Cluster.Admin.OutputAsync("-n", Site.Namespace, "create", "secret", "generic", "login");
        await Second.Cluster.Admin.OutputAsync("-n", Site.Namespace, "create", "role", "login", "--verb=get", "--resource=secrets");
        await Second.Cluster.Admin.OutputAsync(
            "-n", Site.Namespace, "create", "rolebinding", "login", "--role=login", $"--serviceaccount={Site.Namespace}:colo-operator");
        await RefusedAsync("another VM colo-system/taken exists here");
        (await Second.AnswerAsync(await Second.RequestAsync("promote 2020-01-01T00:00:00Z", "x"))).Step.ShouldBe(StandbyStep.Refused);

        await Second.DoAsync("promote", "skip-unready");
        await Second.GuestAsync("read -P 1 0 64k");
        await Second.GuestAsync("read -P 9 0 64k", "taken");
        (await Second.Cluster.ExistsAsync("other-root")).ShouldBeFalse();

        async Task RefusedAsync(string cause)
        {
            StandbyAnswer answer = await Second.AskAsync("promote");
            answer.Step.ShouldBe(StandbyStep.Refused);
            answer.Message.ShouldContain(cause);
            FilesInTarget().ShouldBe(files);
        }
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_damaged_backup_is_undone_on_all_disks_and_a_pruned_one_is_no_obstacle()
    {
        await First.CreateVmAsync();
        await First.GuestAsync("write -P 1 0 4M");
        SnapshotStatus[] first = await First.BackUpAsync();
        await Second.FollowAsync();
        await Second.CaughtUpAsync();

        // The next difference has no base in the target, or in the memory of a colo-backup.
        await Second.StopBackupAsync();
        await First.GuestAsync("write -P 2 1M 64k");
        await First.BackUpAsync();
        Array.ForEach(first, gone =>
            File.Delete(Path.Combine(Target, gone.Backup!.Reference!.Insert(gone.Backup.Reference.LastIndexOf('/'), "/snapshots"))));
        await Second.StartBackupAsync("the-password-of-the-test");
        await Second.CaughtUpAsync();

        await Second.StopBackupAsync();
        string random = First.Cluster.File("random");
        await File.WriteAllBytesAsync(random, System.Security.Cryptography.RandomNumberGenerator.GetBytes(1 << 20));
        await First.GuestAsync($"write -s {random} 2M 1M");
        await First.BackUpAsync();
        await using (FileStream pack = FilesInTarget().Select(file => new FileInfo(file)).MaxBy(file => file.Length)!.OpenWrite())
        {
            pack.Position = pack.Length * 3 / 4;
            pack.Write(new byte[64]);
        }

        string[] files = FilesInTarget();
        await Second.StartBackupAsync("the-password-of-the-test");
        await Second.StatusAsync(status => status.Conditions[0].Reason == "DamagedRepository");
        FilesInTarget().ShouldBe(files, "a standby notes no damage in the target");
        await Second.DoAsync("promote");
        await ShouldHoldAsync(Second, (0, 1), (1, 2), (2, 1));
    }

    [Fact, Trait("Run", "rare")]
    public async Task Of_two_clusters_that_promote_at_once_at_most_one_succeeds()
    {
        Site[] rivals = [Second, await AddSiteAsync()];
        await First.CreateVmAsync();
        await First.BackUpAsync();
        await Task.WhenAll(rivals.Select(site => site.FollowAsync()));
        await Task.WhenAll(rivals.Select(site => site.CaughtUpAsync()));

        StandbyAnswer[] answers = await Task.WhenAll(rivals.Select(site => site.AskAsync("promote")));

        answers.Count(answer => answer.Step == StandbyStep.Done).ShouldBeLessThan(2);
        await (answers.Any(answer => answer.Step == StandbyStep.Done) ? Task.CompletedTask : rivals[0].DoAsync("promote"));
        Site loser = answers[1].Step == StandbyStep.Done ? rivals[0] : rivals[1];
        (await loser.AskAsync("promote")).Message.ShouldContain("another cluster has taken it over");
        StandbyHold.Of((await loser.VmAsync(_ => true)).Metadata).ShouldBe(Site.Name);
        Notes().Length.ShouldBe(2, "one note for each disk");
    }

    [Fact, Trait("Run", "rare")]
    public async Task Without_the_target_a_promotion_needs_force_and_a_returning_site_needs_a_user()
    {
        await First.CreateVmAsync();
        await First.GuestAsync("write -P 1 0 64k");
        await First.BackUpAsync();
        await Second.FollowAsync();
        await Second.CaughtUpAsync();
        await Task.WhenAll(First.StopOperatorAsync(), First.StopBackupAsync(), Second.StopBackupAsync());
        await Second.StartOperatorAsync();

        (await Second.AskAsync("promote")).Message.ShouldContain("--force");
        await Second.DoAsync("promote", "force");
        await Second.GuestAsync("read -P 1 0 64k");

        const string Lease = $"/apis/coordination.k8s.io/v1/namespaces/{Site.Namespace}/leases/colo-outage";
        await First.SendAsync(HttpMethod.Patch, Lease, "{'spec': {'renewTime': '2020-01-01T00:00:00.000000Z'}}");
        await First.SendAsync(HttpMethod.Patch, $"{Site.Api}/protectedvirtualmachines/shop", "{'spec': {'running': true}}");
        await First.StartOperatorAsync();
        VmStatus held = (await First.VmAsync(vm => vm.Status?.Message.Contains("TargetUnavailable", StringComparison.Ordinal) == true))
            .Status!;
        held.Record.Term.ShouldBe(0);
        await First.Cluster.Admin.OutputAsync(held.Message.Split("kubectl ")[1].Split(' '));
        await First.VmAsync(vm => vm.Status?.Record.Primary is not null);

        // The new site makes up for the note, without a backup.
        await Task.WhenAll(First.StartBackupAsync("the-password-of-the-test"), Second.StartBackupAsync("the-password-of-the-test"));
        await Eventually.TrueAsync(() => Notes().Length == 2, "each disk has its note");
        await First.Snapshots.ReasonAsync((await First.BeginBackupAsync(["shop-root"], vm: null))[0], "PromotedElsewhere");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_promotion_that_fails_at_its_second_note_takes_the_first_back()
    {
        await First.CreateVmAsync();
        await First.BackUpAsync();
        await Second.FollowAsync();
        await Second.CaughtUpAsync();
        string last = Directory.GetDirectories(Path.Combine(Target, Site.Namespace)).Max(StringComparer.Ordinal)!;
        await File.WriteAllTextAsync(Path.Combine(last, "promotions"), "no folder");

        (await Second.AskAsync("promote")).Step.ShouldBe(StandbyStep.Refused);

        await Eventually.TrueAsync(() => Notes().Length == 0, "no note is left");
        File.Delete(Path.Combine(last, "promotions"));
        await First.BackUpAsync();
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_disk_that_has_left_the_VM_does_not_cost_a_planned_move_its_last_writes()
    {
        await First.CreateVmAsync();
        await First.BackUpAsync();
        await Task.WhenAll(First.FollowAsync(), Second.FollowAsync());
        await Second.CaughtUpAsync();
        await First.SendAsync(
            HttpMethod.Patch, $"{Site.Api}/protectedvirtualmachines/shop", "{'spec': {'disks': [{'name': 'root', 'size': '8Mi'}]}}");
        await First.DoAsync("demote");
        await Second.DoAsync("promote");

        await Second.Snapshots.GuestAsync("shop-root", "write -P 7 0 64k");
        await Second.DoAsync("demote");
        await First.DoAsync("promote");

        await First.Snapshots.GuestAsync("shop-root", "read -P 7 0 64k");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_tenant_cannot_add_a_volume_to_a_standby()
    {
        await First.Cluster.Admin.OutputAsync("create", "role", "own", "--verb=*", "--resource=replicatedvolumes.colo.dev");
        await First.Cluster.Admin.OutputAsync("create", "rolebinding", "own", "--role=own", "--user=tenant");
        await First.SendAsync(
            HttpMethod.Post,
            "/apis/colo.dev/v1alpha1/namespaces/default/replicatedvolumes",
            "{'apiVersion': 'colo.dev/v1alpha1', 'kind': 'ReplicatedVolume', 'metadata': {'name': 'v'}, 'spec': {'size': '8Mi'}}");

        (await AsTenantAsync("annotate", "colo.dev/ignore-promotion=unchecked")).EnsureSuccess();
        (await AsTenantAsync("label", "colo.dev/standby=main")).Error.ShouldContain("only a user who may patch Standbys");
        (await AsTenantAsync("annotate", "colo.dev/promotion=9-x")).Error.ShouldContain("only a user who may patch Standbys");

        async Task<ToolResult> AsTenantAsync(string verb, string mark) => await Tool.RunAsync(
            await KubePrograms.PathOfAsync("kubectl"), "--kubeconfig", First.Cluster.Admin.Kubeconfig, "--as=tenant", verb, "rvol/v", mark);
    }

    private string[] Notes() => [.. FilesInTarget().Where(file => file.Contains("/promotions/", StringComparison.Ordinal))];

    /// <param name="patterns">The pattern of the first 64 KiB of each MiB.</param>
    private static Task ShouldHoldAsync(Site site, params (int Mebibyte, int Pattern)[] patterns) =>
        Task.WhenAll(Site.DisksOf("shop").Select(
            disk => site.Snapshots.GuestAsync(disk, patterns.Select(one => $"read -P {one.Pattern} {one.Mebibyte}M 64k"))));
}
