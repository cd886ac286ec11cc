using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Operator.Tests.Kit;
using Colo.Operator.Tests.Snapshots;
using Colo.Testing;
using Colo.Testing.Kube;
using Colo.Testing.Local;

namespace Colo.Operator.Tests.Standbys;

/// <summary>One cluster without kubelets: its own API server, two agents, an operator, and a colo-backup on a shared directory.</summary>
internal sealed class Site : IAsyncDisposable
{
    public const string Namespace = "colo-system", Target = "nas", Name = "main";
    public const string Api = $"/apis/colo.dev/v1alpha1/namespaces/{Namespace}";
    public const string Claims = "/api/v1/namespaces/default/persistentvolumeclaims";

    private readonly System.Collections.Concurrent.ConcurrentQueue<string> log = new();
    private readonly int backupPort = LoopbackPort.FindFree();
    private readonly string directory;
    private IAsyncDisposable? controllers;
    private RunningTool? backup;
    private int backups;

    private Site(ColoCluster cluster, string directory) => (Cluster, this.directory) = (cluster, directory);

    public ColoCluster Cluster { get; }

    public ClusterSnapshots Snapshots => new(Cluster);

    public MortalOperator? Operator { get; private set; }

    public string Log => string.Join('\n', [.. log, backup?.Output, backup?.Error]);

    public static async Task<Site> StartAsync(string directory, bool bindsClaims, bool withProcesses = false)
    {
        KubeApiServer server = await KubeApiServer.StartAsync();
        await server.CreateAsync("/api/v1/namespaces", Namespace);
        Site site = new(await ColoCluster.StartAsync(server, Namespace), directory);
        await site.StartBackupAsync("the-password-of-the-test");
        await server.Admin.OutputAsync("apply", "--server-side", "--force-conflicts", "-k", Path.Combine(Built.Repository, "crds"));
        await site.Cluster.InstallAsync(
            ["rbac-operator.yaml", "rbac-vm.yaml", "rbac-csi.yaml", "vm-services.yaml", "standby-policy.yaml"],
            "--set", "vm.enabled=true", "--set", "backup.targets.nas.bucket=bucket,backup.targets.nas.secret=s");
        site.controllers = bindsClaims ? await server.StartControllersAsync("persistentvolume-binder-controller") : null;
        foreach (string letter in (string[])["a", "b"])
        {
            await (withProcesses ? site.Cluster.AddNodeAsync(letter) : site.Cluster.HostNodeAsync(Hosted.Agent, letter));
        }

        await site.StartOperatorAsync();
        return site;
    }

    /// <param name="steps">The operator dies after this many writes, other than to Leases and Events.</param>
    public async Task StartOperatorAsync(int steps = int.MaxValue)
    {
        await StopOperatorAsync();
        Operator = await MortalOperator.StartAsync(
            Cluster,
            steps,
            request => !request.Contains("/leases", StringComparison.Ordinal) && !request.Contains("/events", StringComparison.Ordinal),
            log: log.Enqueue,
            more:
            [
                $"--backup-target={Target}=127.0.0.1:{backupPort}", $"--watch-namespaces={Namespace},default", "--csi=true",
                "--vm-image=colo-vm:1",
                "--vm-allowed-bridges=br0,br1",
            ]);
    }

    public async Task StopOperatorAsync() => await (Operator?.DisposeAsync() ?? ValueTask.CompletedTask);

    public async Task StartBackupAsync(string password)
    {
        await StopBackupAsync();
        await File.WriteAllTextAsync(Cluster.File("password"), password);
        backup = RunningTool.Start(
            Built.Program("Colo.Backup", "colo-backup"),
            [
                $"--directory={directory}", $"--password-file={Cluster.File("password")}", $"--grpc-listen=127.0.0.1:{backupPort}",
                $"--nbd-listen=127.0.0.1:{LoopbackPort.FindFree()}",
            ]);
    }

    public async Task StopBackupAsync()
    {
        if (backup is not null)
        {
            log.Enqueue(backup.Output + backup.Error);
            await backup.DisposeAsync();
            backup = null;
        }
    }

    public async Task<JsonNode> SendAsync(HttpMethod method, string path, string? json = null)
    {
        KubeAnswer answer = await Cluster.Server.SendAsync(
            method,
            path,
            json is null ? null : JsonNode.Parse(json.Replace('\'', '"')),
            method == HttpMethod.Patch ? "application/merge-patch+json" : "application/json");
        answer.IsSuccess.ShouldBeTrue($"{answer.Body}");
        return answer.Body;
    }

    public async Task<T> UntilAsync<T>(string path, Func<T, bool> holds)
    {
        KubeAnswer? seen = null;
        T? value = default;
        try
        {
            await Eventually.TrueAsync(
                async () => (seen = await Cluster.Server.SendAsync(HttpMethod.Get, path)).IsSuccess
                    && holds(value = VolumeDocument.FromJson<T>(seen.Body.ToJsonString())),
                $"{path} is as expected");
            return value!;
        }
        catch (TimeoutException e)
        {
            throw new TimeoutException($"{e.Message}\n{seen?.Body["status"] ?? seen?.Body}", e);
        }
    }

    public Task<ProtectedVirtualMachine> VmAsync(Func<ProtectedVirtualMachine, bool> holds, string name = "shop") =>
        UntilAsync($"{Api}/protectedvirtualmachines/{name}", holds);

    public async Task<StandbyStatus> StatusAsync(Func<StandbyStatus, bool> holds) => (await UntilAsync<Standby>(
        $"{Api}/standbys/{Name}", one => one.Status is { } status && status.ObservedGeneration == one.Metadata.Generation && holds(status)))
            .Status!;

    /// <summary>A change of the spec makes the operator list the target at once.</summary>
    public async Task<StandbyStatus> CaughtUpAsync(int workloads = 1)
    {
        await SendAsync(HttpMethod.Patch, $"{Api}/standbys/{Name}", $"{{'spec': {{'maxAge': '{Random.Shared.Next(100, 1_000_000)}m'}}}}");
        return await StatusAsync(status => status.Workloads.Count(one => one.AppliedTime == one.BackupTime) == workloads
            && status.Workloads.All(one => one.Message.Contains("ready", StringComparison.Ordinal) || one.Reason is not null));
    }

    public Task FollowAsync(string more = "") => SendAsync(
        HttpMethod.Post,
        $"{Api}/standbys",
        $"{{'apiVersion': 'colo.dev/v1alpha1', 'kind': 'Standby', 'metadata': {{'name': '{Name}'}}, "
        + $"'spec': {{{more} 'target': '{Target}', 'drill': {{'suspend': true}} }} }}");

    public async Task<string> RequestAsync(string verb, string words = "")
    {
        string request = $"{verb} {DateTimeOffset.UtcNow:O} {words}".TrimEnd();
        await SendAsync(HttpMethod.Patch, $"{Api}/standbys/{Name}",
            $"{{'metadata': {{'annotations': {{'{StandbyRequest.Annotation}': '{request}'}}}}}}");
        return request;
    }

    public async Task<StandbyAnswer> AnswerAsync(string request) => (await StatusAsync(
        status => status.Request is { Step: StandbyStep.Done or StandbyStep.Refused } answer && answer.Request == request)).Request!;

    public async Task<StandbyAnswer> AskAsync(string verb, string words = "") => await AnswerAsync(await RequestAsync(verb, words));

    public async Task DoAsync(string verb, string words = "")
    {
        StandbyAnswer answer = await AskAsync(verb, words);
        answer.Step.ShouldBe(StandbyStep.Done, answer.Message);
    }

    /// <summary>A stopped VM with the disks NAME-root and NAME-data, which qemu-io writes.</summary>
    public async Task CreateVmAsync(string name = "shop", string more = "", string labels = "", string ofDisks = "")
    {
        await SendAsync(
            HttpMethod.Post,
            $"{Api}/protectedvirtualmachines",
            $"{{'apiVersion': 'colo.dev/v1alpha1', 'kind': 'ProtectedVirtualMachine', 'metadata': {{'name': '{name}', 'labels': "
                + $"{{{labels}}}}}, "
            + $"'spec': {{{more} 'running': false, 'memory': '64Mi', 'networks': [{{'name': 'lan', 'bridge': 'br0'}}], "
            + $"'disks': [{{{ofDisks} 'name': 'root', 'size': '8Mi'}}, {{{ofDisks} 'name': 'data', 'size': '8Mi'}}]}}}}");
        await Task.WhenAll(DisksOf(name).Select(
            disk => UntilAsync<ReplicatedVolume>(
                $"{Api}/replicatedvolumes/{disk}", volume => volume.Status?.Phase == VolumePhase.Protected)));
    }

    public static string[] DisksOf(string vm) => [$"{vm}-root", $"{vm}-data"];

    public Task GuestAsync(string command, string vm = "shop") =>
        Task.WhenAll(DisksOf(vm).Select(disk => Snapshots.GuestAsync(disk, command)));

    /// <returns>The names of the snapshots.</returns>
    public async Task<string[]> BeginBackupAsync(string[] volumes, string? vm)
    {
        string group = $"backup-{++backups}";
        foreach (string volume in volumes)
        {
            await Snapshots.CreateAsync(
                $"{group}-{volume}", new() { Volume = volume, Group = group, GroupSize = volumes.Length, Vm = vm, BackupTarget = Target });
        }

        return [.. volumes.Select(volume => $"{group}-{volume}")];
    }

    public async Task<SnapshotStatus[]> BackUpAsync(string[] volumes, string? vm) =>
        await Task.WhenAll((await BeginBackupAsync(volumes, vm)).Select(Snapshots.ProtectedAsync));

    public Task<SnapshotStatus[]> BackUpAsync(string vm = "shop") => BackUpAsync(DisksOf(vm), vm);

    public async ValueTask DisposeAsync()
    {
        await StopOperatorAsync();
        await StopBackupAsync();
        TestContext.Current.TestOutputHelper?.WriteLine(
            $"---- a site\n{Log}\n{string.Join('\n', Cluster.Agents.Values.Select(agent => agent.Log))}");
        await Cluster.DisposeAsync();
        await (controllers?.DisposeAsync() ?? ValueTask.CompletedTask);
        await Cluster.Server.DisposeAsync();
        Log.ShouldShowNoBug();
    }
}
