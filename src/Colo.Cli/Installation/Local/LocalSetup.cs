using Colo.Cli.Manifests;
using Colo.Contracts;
using Colo.Control;

namespace Colo.Cli.Installation.Local;

/// <summary>Applies manifests to a local installation. An invalid one changes nothing.</summary>
internal static class LocalSetup
{
    /// <summary>Saves the manifests, and starts the agents and the control loop. Does not wait for the volumes.</summary>
    public static async Task<LocalState> ApplyAsync(
        LocalLayout layout, ManifestSet manifests, bool foreground, bool restart, CancellationToken token)
    {
        string binary = ProgramPath.Agent();
        _ = manifests.Vms.Count > 0 ? ProgramPath.VmKeeper() : null;

        // Reject an invalid manifest before anything is created.
        LocalState state = Merge(layout, LocalState.Load(layout), manifests, restart);

        // The control loop cannot start with a damaged list.
        _ = SnapshotStore.Load(layout, state);
        using IDisposable held = await InstallationLock.TakeAsync(layout, token);

        // Another `up` may have added a volume meanwhile.
        LocalState? known = LocalState.Load(layout);
        if (known is null && layout.FindVolumeFile(LocalState.NodeNames) is { } leftover)
        {
            // New volumes would be empty, under the sockets of the former ones.
            throw new CommandException(ExitCode.Failed,
                $"{layout.State} is missing, but {leftover} belongs to a volume. Restore state.json, or use another --dir");
        }

        state = Merge(layout, known, manifests, restart);
        bool hasNewPool = known is not null && state.Pools.Except(known.Pools, StringComparer.Ordinal).Any();
        return await StartAsync(
            layout, () => Merge(layout, LocalState.Load(layout), manifests, restart), binary, foreground, hasNewPool, token);
    }

    /// <summary>Throws if the manifests would be rejected.</summary>
    public static void Check(LocalLayout layout, ManifestSet manifests) =>
        Merge(layout, LocalState.Load(layout), manifests, restart: false);

    public static void StartLoop(BackgroundProcess loop, LocalLayout layout) =>
        loop.Start(ProgramPath.Self(), ["local", "control", "--dir", layout.Root]);

    /// <param name="loadState">Called after the loop has stopped, because it changes the state until then.</param>
    private static async Task<LocalState> StartAsync(
        LocalLayout layout, Func<LocalState> loadState, string binary, bool foreground, bool hasNewPool, CancellationToken token)
    {
        BackgroundProcess loop = layout.ControlLoop();
        layout.Create();
        bool wasRunning = loop.Pid is not null;
        if (wasRunning)
        {
            // The loop reads its volumes only at startup. It has no other state, so a restart is safe.
            await loop.StopAsync(TimeSpan.FromSeconds(10), CancellationToken.None);
        }

        List<string> failures;
        LocalState state;
        try
        {
            state = loadState();
            state.Save(layout);
            failures = await StartAgentsAsync(layout, state, binary, hasNewPool, token);
        }
        catch (Exception) when (wasRunning || (!token.IsCancellationRequested && File.Exists(layout.State)))
        {
            // The existing volumes still need their failovers.
            StartLoop(loop, layout);
            throw;
        }

        // The loop runs even if an agent has failed, so that another node can take over.
        if (foreground)
        {
            failures.ForEach(Console.Error.WriteLine);
            BackgroundProcess.WritePidFile(layout.ControlPid, Environment.ProcessId);
            return state;
        }

        StartLoop(loop, layout);
        return failures.Count == 0 ? state : throw new CommandException(ExitCode.Failed, string.Join(Environment.NewLine, failures));
    }

    private static LocalState Merge(LocalLayout layout, LocalState? known, ManifestSet manifests, bool restart)
    {
        if (known is null && manifests is { Volumes: [], Vms: [] })
        {
            throw new CommandException(ExitCode.Usage, "nothing is set up here yet: give a manifest with -f volume.yaml");
        }

        if (known is null && NetworkFileSystem.RefusalOf(layout.Root) is { } untrusted)
        {
            throw new CommandException(ExitCode.Usage, untrusted);
        }

        IReadOnlyList<ReplicatedVolume> given = LocalVmDisks.VolumesOf(manifests, known);
        IReadOnlyList<LocalAgent> agents = AgentsFor(given, known?.Agents ?? []);
        string[] nodes = [.. agents.Select(agent => agent.Node)];
        List<LocalVolume> volumes = [.. known?.Volumes ?? []];
        foreach (ReplicatedVolume volume in given)
        {
            Check(volume, nodes);
            int at = volumes.FindIndex(v => v.Name == volume.Metadata.Name);
            if (at < 0)
            {
                if (PoolFileLimit.RefusalOf(layout, nodes, volume.Spec) is { } refusal)
                {
                    throw new CommandException(ExitCode.Usage, $"{volume.Metadata.Name}: {refusal}");
                }

                volumes.Add(new LocalVolume(Guid.NewGuid().ToString("D"), volume, VolumeIntent.None));
                continue;
            }

            LocalVolume old = volumes[at];
            if (old.RulesAgainst(volume.Spec, layout).FirstOrDefault(r => r != VolumeRules.SourceChange || !MayChangeSource())
                is { } broken)
            {
                throw new CommandException(ExitCode.Usage, $"{volume.Metadata.Name}: spec.{broken.Path} {broken.Message}");
            }

            volumes[at] = old.With(volume);

            bool MayChangeSource() => VolumeRules.MayChangeSource(layout.RecordOf(old.Uid).Read(), volume.Spec.Source);
        }

        if (volumes.GroupBy(v => v.Name, StringComparer.Ordinal).FirstOrDefault(g => g.Count() > 1) is { } twice)
        {
            throw new CommandException(ExitCode.Usage, $"two manifests are named '{twice.Key}'");
        }

        return new LocalState(agents, volumes, restart || known is { RestartAgents: true })
        {
            Vms = MergeVms([.. known?.Vms ?? []], manifests.Vms, volumes),
        }.WithSecrets(known, manifests.Secrets);
    }

    /// <summary>An agent stays when no volume needs it any more.</summary>
    private static List<LocalAgent> AgentsFor(IEnumerable<ReplicatedVolume> volumes, IReadOnlyList<LocalAgent> known)
    {
        HashSet<int> taken = [.. known.Select(agent => agent.MetricsPort)];
        int count = volumes.Select(volume => volume.Spec.Replicas).Append(2).Max();
        return [.. known, .. LocalState.NodeNames.Take(count).Skip(known.Count).Select(node => new LocalAgent(node, FreePort.Find(taken)))];
    }

    private static List<LocalVm> MergeVms(List<LocalVm> vms, IEnumerable<ProtectedVirtualMachine> manifests, List<LocalVolume> volumes)
    {
        foreach (ProtectedVirtualMachine vm in manifests)
        {
            LocalVm? old = vms.Find(known => known.Name == vm.Metadata.Name);
            vms.RemoveAll(known => known == old);
            string? fault = LocalVm.FaultOf(vm.Spec, old?.Manifest.Spec, vms) is { } obstacle ? obstacle
                : vm.VolumeNames().Concat(vm.Spec.SharedCds.Where(cd => cd.Ejected != true).Select(vm.VolumeNameOf))
                    .FirstOrDefault(name => !volumes.Exists(volume => volume.Name == name)) is { } missing
                    ? $"the volume {missing} does not exist. Add its manifest, or give the disk a size"
                : vms.Find(other => other.Manifest.VolumeNames().Intersect(vm.VolumeNames(), StringComparer.Ordinal).Any()) is { } user
                    ? $"one of its volumes belongs to the VM {user.Name}"
                : null;
            vms.Add(fault is null
                ? new(old?.Uid ?? Guid.NewGuid().ToString("D"), old?.Replace(vm) ?? vm)
                : throw new CommandException(ExitCode.Usage, $"{vm.Metadata.Name}: {fault}"));
        }

        return vms;
    }

    private static void Check(ReplicatedVolume volume, string[] nodes)
    {
        if (volume.Metadata.Name == LocalLayout.ControlName)
        {
            throw new CommandException(
                ExitCode.Usage, $"the name '{LocalLayout.ControlName}' is used by the control loop's socket. Give the volume another name");
        }

        try
        {
            Placement.Choose(volume.Spec.Placement, nodes);
        }
        catch (PlacementException e)
        {
            throw new CommandException(ExitCode.Usage, $"{volume.Metadata.Name}: spec.{e.Message}");
        }
    }

    /// <summary>Waits only for the agents that it starts, because the control loop handles one that hangs.</summary>
    /// <returns>One message for each node that failed.</returns>
    private static async Task<List<string>> StartAgentsAsync(
        LocalLayout layout, LocalState state, string binary, bool hasNewPool, CancellationToken token)
    {
        List<Task<string?>> starts = [];
        foreach (AgentProcess process in state.Agents.Select(a => new AgentProcess(layout, a)))
        {
            // An agent reads its pools only at startup. Restart one at a time, so that each volume keeps a running replica.
            bool restarts = hasNewPool && process.Pid is not null;
            starts.Add(TryStartAsync(process, restarts));
            if (restarts && await starts[^1] is not null)
            {
                hasNewPool = false;
            }
        }

        return [.. (await Task.WhenAll(starts)).OfType<string>()];

        async Task<string?> TryStartAsync(AgentProcess process, bool restarts)
        {
            try
            {
                layout.CreateNode(process.Node, state.Pools);
                if (restarts)
                {
                    Console.Error.WriteLine($"the agent of {process.Node} is restarted, because there is a new storage pool");
                    await process.StopAsync(token);
                }

                if (process.Pid is null)
                {
                    process.Start(binary, state);
                    await process.WaitUntilAnsweringAsync(token);
                }

                return null;
            }
            catch (Exception e) when (e is CommandException or IOException or UnauthorizedAccessException)
            {
                return e.Message;
            }
        }
    }
}
