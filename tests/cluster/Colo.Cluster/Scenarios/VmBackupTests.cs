using System.Diagnostics;
using System.Globalization;
using System.Text.Json.Nodes;
using Colo.Cluster.Lab;
using Colo.Testing;

namespace Colo.Cluster.Scenarios;

/// <summary>Runs the commands of docs/vms/snapshots.md.</summary>
public sealed class VmBackupTests(KubeCluster cluster) : Scenario(cluster)
{
    private const string Page = "../vms/snapshots.md";
    private const string Name = "shop";
    private const string Mac = "cat /sys/class/net/e*/address";
    private const string BootId = "cat /proc/sys/kernel/random/boot_id";

    private const string AwaitFrozen =
        "while [ freeze = $(cat /run/step) ]; do : >probe; done & until grep -qs percpu_rwsem /proc/$!/wchan; do :; done; echo frozen; ";

    [Fact]
    public async Task Vm_with_Debian_is_reverted_and_cloned_and_its_scheduled_backup_outlives_the_cluster()
    {
        BackupTarget target = Own(new BackupTarget());
        DebianVm vm = Own(new DebianVm(Cluster, Name));
        await target.StartAsync();
        await target.RunAsync("set-up-a-backup-target.md", "Choose a password");
        await target.AddAsync(Cluster);
        await vm.CreateAsync();
        string mac = await vm.RunAsync(Mac);

        int confirmed;
        await using (GuestSessions sessions = new(vm.Ssh, DebianVm.Address))
        {
            Measurements.Add("without a snapshot, the sessions waited", await sessions.LongestPauseAsync(() => Task.CompletedTask));
            confirmed = sessions.Rows;
            Measurements.Add("snapshot: the sessions waited", await sessions.LongestPauseAsync(async () =>
                (await RunAsync(target, "Take a snapshot")).ShouldContain("The guest was frozen")));
            await RunAsync(target, "Back up on a schedule");
            await sessions.LongestPauseAsync(TakeScheduledAsync);
        }

        await vm.SqlAsync("DROP TABLE confirmed");
        await Poll.UntilAsync("the schedule's backup is complete", MissingBackupsAsync, 3 * Poll.StepTimeout);
        await ReadsFilesAsync(target, "monday-root", "monday-data");
        await RunAsync(target, "Revert");
        await HasRowsAsync();
        (await RefusalAsync("restore", "monday")).ShouldContain("a VM 'shop' exists already");
        (await RefusalAsync("restore", "monday", "--name=twin")).ShouldContain($"runs with the MAC address {mac}");
        (await RunAsync(target, "Restore or clone")).ShouldContain("default/shop-test is cloned");

        await target.ReplaceClusterAsync(Cluster);
        await target.AddAsync(Cluster);
        await RunAsync(target, "Restore in a new cluster");
        await HasRowsAsync();
        (await vm.RunAsync(Mac)).ShouldBe(mac);
        (await vm.RunAsync("sudo dmesg")).ShouldNotContain("recovery complete", customMessage: "a frozen filesystem is clean");

        JsonArray imported = (await Cluster.Kubectl.JsonAsync("get", "replicatedvolumesnapshots"))["items"]!.AsArray();
        (string data, string root) = ((string)imported[0]!["metadata"]!["name"]!, (string)imported[1]!["metadata"]!["name"]!);
        await ReadsFilesAsync(target, root, data);
        await target.ResticAsync("Restore the disk", (string)imported[0]!["spec"]!["backup"]!);
        (await Tool.RunAsync("e2fsck", "-fn", Path.Combine(target.Restored, "disk.raw"))).EnsureSuccess().ShouldContain("data: ");

        async Task HasRowsAsync() =>
            int.Parse(await vm.SqlAsync($"SELECT count(*) FROM confirmed WHERE n <= {confirmed}"), CultureInfo.InvariantCulture)
                .ShouldBe(confirmed);
    }

    /// <summary>The agent's hook waits at a gate, so that the guest freezes after the death.</summary>
    [Fact]
    public async Task Vm_with_Debian_is_thawed_after_a_death_or_a_migration_during_a_freeze()
    {
        DebianVm vm = Own(new DebianVm(Cluster, Name));
        await vm.CreateAsync();
        await vm.RunAsync(
            """
            sudo sh -e <<'END'
            printf '#!/bin/sh\necho $1 >/run/step; [ $1 = thaw ] || [ ! -p /run/gate ] || cat /run/gate\n' >/usr/local/bin/hook
            chmod +x /usr/local/bin/hook
            mkdir -p /etc/qemu
            printf '[general]\nfsfreeze-hook=/usr/local/bin/hook\n' >/etc/qemu/qemu-ga.conf
            systemctl restart qemu-guest-agent
            END
            """);
        Node node = await NodeAsync();
        OperatorProcesses operators = await OperatorProcesses.FindAsync(Cluster.Nodes);

        await FreezeAsync("keeper", () => node.SignalAsync("KILL", "colo-vm-keeper.dll"));
        await FreezeAsync("operator", operators.KillAsync);
        await FreezeAsync("migration", () => SucceedsAsync("migrate", Name));
        (await NodeAsync()).ShouldNotBe(node);

        // The stopped operators cannot end the freeze, so the secondary takes over a frozen guest.
        await SucceedsAsync("stop", Name, "--timeout=4m");
        await SucceedsAsync("protect", Name);
        await SucceedsAsync("start", Name, "--timeout=4m");
        await SucceedsAsync("protect", Name, "--timeout=4m");
        await vm.SqlAsync("SELECT 1");
        (await SucceedsAsync("snapshot", Name, "--name=lockstep")).ShouldContain("The guest was frozen");
        (node, operators) = (await NodeAsync(), await OperatorProcesses.FindAsync(Cluster.Nodes));
        string boot = await vm.RunAsync(BootId);
        await FreezeAsync("node", () => operators.SignalAsync("STOP"), whileFrozen: async () =>
        {
            await node.KillAsync();
            await operators.SignalAsync("CONT");
        });
        (await vm.RunAsync(BootId)).ShouldBe(boot);
        await node.BootAsync();

        async Task FreezeAsync(string victim, Func<Task> kill, Func<Task>? whileFrozen = null)
        {
            await vm.RunAsync("sudo sh -c 'rm -f /run/step; mkfifo -m 666 /run/gate'");
            await using RunningTool command = await VmTests.ColoctlAsync("snapshot", Name, $"--name={victim}", "--timeout=3m");
            await using RunningTool guest = RunningTool.Start(vm.Ssh,
            [
                $"debian@{DebianVm.Address}",
                "until grep -qs freeze /run/step; do sleep 0.1; done; exec 3>/run/gate; sudo rm /run/gate; echo held; read go; exec 3>&-; "
                + (whileFrozen is null ? "" : AwaitFrozen)
                + "until grep -qs thaw /run/step; do sleep 0.1; done; echo thawed",
            ]);
            await Eventually.TrueAsync(() => guest.Output.Contains("held", StringComparison.Ordinal), "the hook runs");
            await kill();
            long start = Stopwatch.GetTimestamp();
            await guest.Process.StandardInput.WriteLineAsync("go");
            if (whileFrozen is not null)
            {
                await Eventually.TrueAsync(() => guest.Output.Contains("frozen", StringComparison.Ordinal), "a write waits");
                await whileFrozen();
            }

            (await guest.WaitAsync(Poll.StepTimeout)).EnsureSuccess().ShouldContain("thawed");
            Measurements.Add($"{victim}: thawed after", Stopwatch.GetElapsedTime(start));
            await vm.SqlAsync("INSERT INTO confirmed SELECT count(*) FROM confirmed");
            Measurements.Add((await command.WaitAsync(3 * Poll.StepTimeout)).EnsureSuccess().Trim().Split('\n')[^1]);
        }
    }

    private static async Task<string> RunAsync(BackupTarget target, string heading)
    {
        long start = Stopwatch.GetTimestamp();
        string output = await target.RunAsync(Page, heading, $"VM={Name}");
        Measurements.Add(heading, Stopwatch.GetElapsedTime(start));
        return output;
    }

    /// <summary>Runs the commands of read-a-file-from-a-snapshot.md.</summary>
    private static async Task ReadsFilesAsync(BackupTarget target, string root, string data)
    {
        using TempDirectory folder = new();
        await CopyAsync("Read a file of a VM", root, "/etc/hostname");
        await CopyAsync("Read a file of a claim", data, "/tables");

        (await File.ReadAllTextAsync(folder.File("hostname"))).Trim().ShouldBe(Name);
        Directory.GetFiles(folder.File("tables"), "*", SearchOption.AllDirectories).ShouldNotBeEmpty();

        async Task CopyAsync(string heading, string snapshot, string file)
        {
            long start = Stopwatch.GetTimestamp();
            await using RunningTool export = RunningTool.Start(
                ClusterSettings.Plugin,
                ["--kubeconfig", ClusterSettings.Kubeconfig, "snapshot", "export", snapshot, "--socket-directory", folder.Path]);
            await Eventually.TrueAsync(() => export.Error.EndsWith('\n'), "the export listens");
            export.Error.ShouldContain("read-only");
            await target.RunAsync(
                "read-a-file-from-a-snapshot.md", heading, $"FILE={file}", $"FOLDER={folder.Path}", $"SOCKET={folder.File(snapshot)}.sock",
                "LIBGUESTFS_BACKEND_SETTINGS=force_tcg");
            Measurements.Add($"{file} from {snapshot}", Stopwatch.GetElapsedTime(start));
        }
    }

    private static async Task<string> SucceedsAsync(params string[] arguments)
    {
        await using RunningTool command = await VmTests.ColoctlAsync(arguments);
        return (await command.WaitAsync(3 * Poll.StepTimeout)).EnsureSuccess();
    }

    private static async Task<string> RefusalAsync(params string[] arguments)
    {
        await using RunningTool command = await VmTests.ColoctlAsync(arguments);
        ToolResult result = await command.WaitAsync(Poll.StepTimeout);
        result.ExitCode.ShouldNotBe(0);
        return result.Error;
    }

    private async Task<Node> NodeAsync() =>
        Cluster.NodeOf((string)(await Cluster.Kubectl.JsonAsync("get", "pvm", Name))["status"]!["record"]!["primary"]!["node"]!);

    private async Task TakeScheduledAsync()
    {
        await PatchScheduleAsync("""{"spec": {"cron": "* * * * *"}}""");
        await Poll.UntilAsync(
            "the schedule has taken both disks",
            async () => (await ScheduledAsync()).Count(status => (string?)status?["consistency"] == "Frozen") >= 2 ? null : "not yet");
        await PatchScheduleAsync("""{"spec": {"suspend": true}}""");
    }

    private async Task<string?> MissingBackupsAsync() =>
        (await ScheduledAsync()).FirstOrDefault(status => status?["backup"]?["reference"] is null)?.ToJsonString();

    private Task<string> PatchScheduleAsync(string patch) =>
        Cluster.Kubectl.OutputAsync("patch", "snapshotschedule", "nightly", "--type=merge", "-p", patch);

    private async Task<IEnumerable<JsonNode?>> ScheduledAsync() =>
        (await Cluster.Kubectl.JsonAsync("get", "replicatedvolumesnapshots", "-l", "colo.dev/schedule=nightly"))["items"]!.AsArray()
            .Select(member => member!["status"]);
}
