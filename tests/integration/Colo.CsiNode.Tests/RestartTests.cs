using System.Globalization;
using System.Text.Json.Nodes;
using Colo.Agent.Volumes;
using Colo.Contracts;
using Colo.Csi;
using Colo.Linux;
using Colo.Linux.Devices;
using Colo.Testing;
using Grpc.Core;
using Grpc.Net.Client;

namespace Colo.CsiNode.Tests;

/// <summary>Real agents and keepers are killed under staged volumes. Needs root, fio, e2fsprogs and xfsprogs.</summary>
public sealed partial class RestartTests(AgentCluster cluster) : IClassFixture<AgentCluster>
{
    /// <summary>Number of writes between two restarts, so that each agent ends under load.</summary>
    private const int WritesPerAgent = 200;

    private TestNode Node => cluster.Node;

    [Fact]
    public Task Ext4_survives_a_kill_and_an_orderly_restart_of_the_agent_under_load() => RestartUnderLoadAsync("ext4", "a", times: 2);

    [Theory, Trait("Run", "faults")]
    [InlineData("block", "a")]
    [InlineData("ext4", "b")]
    [InlineData("xfs", "a")]
    public Task Twenty_restarts_under_load_cause_no_error_and_lose_no_block(string kind, string primary) =>
        RestartUnderLoadAsync(kind, primary, times: 20);

    [Fact, Trait("Run", "rare")]
    public async Task An_agent_that_is_killed_while_mkfs_waits_for_it_ends_and_the_next_one_finishes_the_stage()
    {
        Claim claim = await cluster.CreateAsync("ext4");
        string pid = Node.File("mkfs.pid");
        Node.Replace("mkfs.ext4", $"""kill -STOP {cluster.Agent.Pid}; echo $$ >{pid}.new; mv {pid}.new {pid}; exec $real "$@" """);
        Task stage = claim.StageAsync();
        await Eventually.TrueAsync(() => File.Exists(pid), "mkfs runs");
        Node.Restore("mkfs.ext4");
        string status = $"/proc/{(await File.ReadAllTextAsync(pid)).Trim()}/status";
        await Eventually.TrueAsync(() => File.ReadAllText(status).Contains("disk sleep"), "mkfs waits for the device");
        (await File.ReadAllTextAsync(status)).ShouldContain($"PPid:\t{Node.ToolsPid}\n");

        await cluster.RestartAgentAsync();
        await stage;
        await claim.PublishAsync();
        await claim.WriteAsync("works");
        await claim.StopPodAsync();
        await claim.ShouldBeGoneAsync();
    }

    /// <summary>The agent dies after the program has done its work, and before it learns the result.</summary>
    [Theory, Trait("Run", "faults")]
    [InlineData("ext4", "mkfs.ext4")]
    [InlineData("ext4", "mount")]
    [InlineData("ext4", "umount")]
    [InlineData("ext4", "losetup")]
    [InlineData("block", "mount")]
    public async Task A_call_can_be_repeated_after_the_agent_was_killed_in_it(string kind, string program)
    {
        Claim claim = await cluster.CreateAsync(kind);
        Node.Replace(program, $"""$real "$@"; kill -KILL {cluster.Agent.Pid}""");
        Task life = LiveAsync();
        await cluster.Agent.WaitForExitAsync();
        Node.Restore(program);
        await cluster.Agent.StartAsync();
        await life;
        await claim.ShouldBeGoneAsync();
        await ConsumersAreAsync(claim, 0);

        async Task LiveAsync()
        {
            await claim.StartPodAsync();
            await claim.WriteAsync("works");
            await claim.StopPodAsync();
        }
    }

    /// <summary>The agent dies after the loop device has grown, or just before or after the filesystem grows.</summary>
    [Theory, Trait("Run", "faults")]
    [InlineData("losetup", """$real "$@" && { [ $1 != --set-capacity ] || KILL; }""")]
    [InlineData("xfs_growfs", """[ $1 = -n ] || KILL; $real "$@" """)]
    [InlineData("xfs_growfs", """$real "$@" && { [ $1 = -n ] || KILL; }""")]
    public async Task An_expansion_can_be_repeated_after_the_agent_was_killed_in_it(string program, string script)
    {
        Claim claim = await cluster.CreateAsync("xfs");
        await claim.StartPodAsync();
        await claim.WriteAsync("kept");
        await cluster.RequestSizeAsync(claim, 512 << 20);
        Node.Replace(program, script.Replace("KILL", $"kill -KILL {cluster.Agent.Pid}", StringComparison.Ordinal));
        Task expanding = claim.ExpandAsync(512 << 20);
        await cluster.Agent.WaitForExitAsync();
        Node.Restore(program);
        await cluster.Agent.StartAsync();
        await expanding;

        await Node.RunAsync($"fallocate --length 350m {claim.Target()}/large");
        (await claim.ReadAsync()).ShouldBe("kept");
        await claim.StopPodAsync();
        await CheckFilesystemAsync(claim);
    }

    [Fact]
    public async Task An_expansion_succeeds_only_when_the_new_space_can_be_read()
    {
        const long GrownBytes = 128 << 20;
        Claim claim = await cluster.CreateAsync("block");
        await claim.StartPodAsync();
        await cluster.RequestSizeAsync(claim, GrownBytes);
        Node.Replace("dd", "exit 1");
        try
        {
            // The second call finds a device that has its new size already.
            (await claim.ExpandAsync(GrownBytes).ShouldFailAsync(StatusCode.Internal)).ShouldContain("cannot be read yet");
            await claim.ExpandAsync(GrownBytes).ShouldFailAsync(StatusCode.Internal);
        }
        finally
        {
            Node.Restore("dd");
        }

        await claim.ExpandAsync(GrownBytes);
        await claim.StopPodAsync();
    }

    [Fact]
    public async Task A_pod_keeps_its_device_if_the_kubelet_unstages_the_volume_while_it_runs()
    {
        Claim claim = await cluster.CreateAsync("ext4");
        string pod = $"{Guid.NewGuid()}", cgroup = $"pids/kubepods/burstable/pod{pod}", container = Node.File(pod);
        await claim.StageAsync();
        await claim.PublishAsync(pod);
        Node.SetProcessCount(cgroup, 2);
        await Node.RunAsync($"mkdir {container} && mount --bind {claim.Target(pod)} {container}");

        await claim.UnpublishAsync(pod);
        await cluster.RestartAgentAsync();
        (await claim.UnstageAsync().ShouldFailAsync(StatusCode.FailedPrecondition)).ShouldContain(pod);
        Claim forOnePod = claim with { Mode = Csi.VolumeCapability.Types.AccessMode.Types.Mode.SingleNodeSingleWriter };
        await forOnePod.StageAsync();
        await forOnePod.PublishAsync("other").ShouldFailAsync(StatusCode.FailedPrecondition);
        await forOnePod.PublishAsync(pod);

        await Node.RunAsync($"echo works | dd of={container}/data conv=fsync && umount {container}");
        (await claim.ReadAsync(pod)).ShouldBe("works");
        Node.SetProcessCount(cgroup, 0);
        await claim.UnpublishAsync(pod);
        await claim.UnstageAsync();
        await claim.ShouldBeGoneAsync();
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_device_survives_the_death_of_the_keeper_and_then_that_of_the_agent()
    {
        Claim claim = await cluster.CreateAsync("block", primary: "b");
        await claim.StartPodAsync();
        await Node.Keeper.DisposeAsync();
        await claim.WriteAsync("without a keeper");
        await Node.StartKeeperAsync();
        await Eventually.TrueAsync(() => Node.Keeper.Error.Contains("holds " + claim.Name), "the next keeper holds the device");

        await cluster.RestartAgentAsync();
        await claim.WriteAsync("resumed");
        await claim.StopPodAsync();
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_device_that_was_lost_with_agent_and_keeper_is_reported_and_can_be_unstaged()
    {
        Claim claim = await cluster.CreateAsync("ext4");
        await claim.StartPodAsync();
        await claim.WriteAsync("kept");
        await cluster.Agent.KillAsync();
        await Node.Keeper.DisposeAsync();

        // The agent serves its replicas without a keeper.
        await cluster.Agent.StartAsync();
        await cluster.Cluster.PhaseAsync(claim.Name, "Protected");
        await ConsumersAreAsync(claim, 0);
        (await claim.StatsAsync()).VolumeCondition.Message.ShouldContain("was lost");
        (await claim.TryWriteAsync("lost")).ExitCode.ShouldNotBe(0);
        await claim.StopPodAsync();
        await claim.ShouldBeGoneAsync();

        await Node.StartKeeperAsync();
        await cluster.Agent.LoggedAsync("holds 0 devices");
        await claim.StartPodAsync();
        (await claim.ReadAsync()).ShouldBe("kept");
        await claim.StopPodAsync();
    }

    [Fact]
    public async Task NodeExpandVolume_should_work_if_node_expand_is_called_after_node_publish()
    {
        Claim claim = await cluster.CreateAsync("xfs", primary: "b");
        await claim.StartPodAsync();
        Task expanding = ExpandAsync();
        do
        {
            await RunFioAsync(claim);
        }
        while (!expanding.IsCompleted);
        await expanding;

        await Node.RunAsync($"fallocate --length 350m {claim.Target()}/large");
        (await Node.RunAsync($"xfs_growfs -n {claim.Target()}"))
            .ShouldContain($"blocks={((512 << 20) - (256 << 10)) / 4096},", customMessage: "no file can reach the format mark");
        await claim.StopPodAsync();

        async Task ExpandAsync()
        {
            await cluster.RequestSizeAsync(claim, 512 << 20);
            await claim.ExpandAsync(512 << 20);
            await claim.ExpandAsync(512 << 20);
        }
    }

    [Fact]
    public async Task A_larger_clone_waits_for_the_pod_of_its_source_and_gets_a_grown_filesystem()
    {
        Claim source = await cluster.CreateAsync("xfs");
        await source.StartPodAsync();
        Task<Claim> cloning = cluster.CreateAsync("xfs", primary: "b", mebibytes: 512, source: $"volume: {source.Name}");
        await cluster.Cluster["b"].LoggedAsync("it is in use");
        await source.WriteAsync("last");
        await source.StopPodAsync();

        // The agent dies between the first mount and the growth.
        Claim clone = await cloning;
        string mounted = Node.File(clone.Name + ".mounted");
        Node.Replace("mount", $"""$real "$@" && touch {mounted} && while [ -e {mounted} ]; do sleep 0.02; done""");
        Task starting = clone.StartPodAsync();
        await Eventually.TrueAsync(() => File.Exists(mounted), "the clone is mounted");
        await cluster.RestartAgentAsync();
        Node.Restore("mount");
        File.Delete(mounted);
        await starting;

        (await clone.ReadAsync()).ShouldBe("last");
        (await clone.StatsAsync()).Usage[0].Total.ShouldBeGreaterThan(400 << 20);
        await clone.StopPodAsync();
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_raw_device_grows_for_all_pods_and_keeps_its_size_in_the_next_agent()
    {
        const long Size = 96 << 20;
        Claim claim = await cluster.CreateAsync("block");
        await claim.StartPodAsync();
        await claim.PublishAsync("reader", readOnly: true);
        await cluster.RequestSizeAsync(claim, Size);
        await claim.ExpandAsync(Size);

        await cluster.RestartAgentAsync();

        await Node.RunAsync($"echo end | dd of={claim.Data()} bs=4k seek={(Size / 4096) - 1} conv=sync,fsync oflag=direct");
        (await Node.RunAsync($"tail -c 4096 {claim.Data("reader")} | head -n 1")).ShouldBe("end");
        (await claim.StatsAsync()).Usage[0].Total.ShouldBe(Size);
        await claim.StopPodAsync();
    }

    [Fact, Trait("Run", "rare")]
    public async Task Ext4_that_grew_while_unstaged_fills_its_device_or_the_missing_capability_is_named()
    {
        const long Size = 128 << 20;
        Claim claim = await cluster.CreateAsync("ext4");
        await claim.StartPodAsync();
        await claim.WriteAsync("kept");
        await claim.StopPodAsync();
        await cluster.RequestSizeAsync(claim, Size);
        await claim.StartPodAsync();

        if ((await Node.RunAsync("setpriv --dump --dump | grep '^Effective'")).Contains("sys_resource"))
        {
            await claim.ExpandAsync(Size);
            (await claim.StatsAsync()).Usage[0].Total.ShouldBeGreaterThan(100 << 20);
        }
        else
        {
            (await claim.ExpandAsync(Size).ShouldFailAsync(StatusCode.FailedPrecondition)).ShouldContain("CAP_SYS_RESOURCE");
        }

        TestNode.LoopsOf(claim.Name).ShouldHaveSingleItem().LengthBytes.ShouldBe(Size);
        (await claim.ReadAsync()).ShouldBe("kept");
        await claim.StopPodAsync();
    }

    [Fact]
    public async Task A_volume_of_an_earlier_boot_is_forgotten()
    {
        Claim claim = await cluster.CreateAsync("block");
        await claim.StageAsync();
        await cluster.Agent.KillAsync();
        string file = Directory.GetFiles(Path.Combine(Node.Options.RunDirectory, "volumes"))
            .Single(f => File.ReadAllText(f).Contains(claim.Name));
        string state = await File.ReadAllTextAsync(file);
        await File.WriteAllTextAsync(file, state.Replace(BootId.Current, "earlier", StringComparison.Ordinal));

        await cluster.Agent.StartAsync();
        await ConsumersAreAsync(claim, 0);
        await Eventually.TrueAsync(() => TestNode.LoopsOf(claim.Name).Length == 0, "the device is detached");
        File.Exists(file).ShouldBeFalse();
    }

    [Fact]
    public async Task An_agent_that_is_killed_during_its_registration_offers_it_again()
    {
        using GrpcChannel channel = AgentUnderTest.OpenChannel(Node.Options.RegistrationSocket);
        Registration.RegistrationClient kubelet = new(channel);
        await cluster.Agent.LoggedAsync("is ready");
        await Eventually.TrueAsync(() => AgentUnderTest.AnswersAsync(cluster.Agent.Client), "the agent answers");
        await kubelet.GetInfoAsync(new());
        await cluster.RestartAgentAsync();

        using GrpcChannel next = AgentUnderTest.OpenChannel(Node.Options.RegistrationSocket);
        kubelet = new(next);
        using GrpcChannel csi = AgentUnderTest.OpenChannel((await kubelet.GetInfoAsync(new())).Endpoint);
        (await new Csi.Node.NodeClient(csi).NodeGetInfoAsync(new())).NodeId.ShouldBe(cluster.Agent.Node);
        await kubelet.NotifyRegistrationStatusAsync(new() { PluginRegistered = true });
        await cluster.Agent.LoggedAsync("has registered");
    }

    /// <summary>The kubelet then deregisters the driver, and the operator removes the node's labels.</summary>
    [Fact]
    public async Task An_agent_that_stops_withdraws_its_registration()
    {
        await Eventually.TrueAsync(() => AgentUnderTest.AnswersAsync(cluster.Agent.Client), "the agent answers");
        await cluster.Agent.TerminateAsync();
        bool isOffered = File.Exists(Node.Options.RegistrationSocket);
        await cluster.Agent.StartAsync();

        isOffered.ShouldBeFalse();
    }

    [Fact]
    public async Task Only_root_reaches_CSI_and_its_sockets_serve_nothing_else()
    {
        await Eventually.TrueAsync(() => AgentUnderTest.AnswersAsync(cluster.Agent.Client), "the agent answers");
        await new Csi.Node.NodeClient(cluster.Agent.Channel).NodeGetInfoAsync(new()).ShouldFailAsync(StatusCode.Unimplemented);
        foreach (string socket in new[] { Node.Options.Socket, Node.Options.RegistrationSocket, Node.Options.ToolsSocket })
        {
            (await Tool.RunAsync("stat", "--format=%u %a", socket)).EnsureSuccess().Trim().ShouldBe("0 700");
        }

        using GrpcChannel channel = AgentUnderTest.OpenChannel(Node.Options.Socket);
        await new Contracts.Agent.AgentClient(channel).StatusAsync(new StatusRequest()).ShouldFailAsync(StatusCode.Unimplemented);
        (await File.ReadAllTextAsync($"/proc/{cluster.Agent.Pid}/status")).ShouldNotMatch(@"VmLck:\s+0 kB");
    }

    [Fact]
    public async Task A_volume_that_does_not_exist_is_not_found() =>
        (await new Claim(Node, "missing", "ext4").StageAsync().ShouldFailAsync(StatusCode.NotFound)).ShouldContain("does not exist");

    /// <summary>fio writes a file at random and compares all blocks, again and again. Every second restart is an orderly one.</summary>
    private async Task RestartUnderLoadAsync(string kind, string primary, int times)
    {
        Claim claim = await cluster.CreateAsync(kind, primary);
        await claim.StartPodAsync();
        LoopDevice loop = TestNode.LoopsOf(claim.Name).ShouldHaveSingleItem();
        Task restarting = RestartAsync();
        try
        {
            do
            {
                await RunFioAsync(claim);
            }
            while (!restarting.IsCompleted);
        }
        finally
        {
            await Task.WhenAny(restarting);
        }

        await restarting;
        await claim.StopPodAsync();
        await CheckFilesystemAsync(claim);

        async Task RestartAsync()
        {
            for (int i = 0; i < times; i++)
            {
                long goal = CompletedWrites(loop) + WritesPerAgent;
                await Eventually.TrueAsync(() => CompletedWrites(loop) >= goal, $"agent {i} completes {WritesPerAgent} writes");
                await cluster.RestartAgentAsync(kill: i % 2 == 0);
            }
        }
    }

    private async Task CheckFilesystemAsync(Claim claim)
    {
        await ConsumersAreAsync(claim, 0);
        if (claim.Kind != "block")
        {
            await claim.CheckFilesystemAsync();
        }
    }

    private Task<string> RunFioAsync(Claim claim) => Node.RunAsync(
        $"fio --name=restart --filename={claim.Data()} --size=8m --rw=randwrite --bs=4k --verify=crc32c --verify_fatal=1 "
        + "--verify_state_save=0 --randrepeat=0 --direct=1 --ioengine=libaio --iodepth=32 --fsync=64");

    private Task ConsumersAreAsync(Claim claim, int count) => Eventually.TrueAsync(
        async () => ((await cluster.Cluster.VolumeAsync(claim.Name))["status"]?["consumers"] as JsonArray ?? []).Count == count,
        $"the volume has {count} consumers");

    private static long CompletedWrites(LoopDevice loop)
    {
        const int WritesColumn = 4;
        string[] columns = File.ReadAllText($"/sys/block/loop{loop.Number}/stat").Split(' ', StringSplitOptions.RemoveEmptyEntries);
        return long.Parse(columns[WritesColumn], CultureInfo.InvariantCulture);
    }
}
