using Colo.Agent.Checks;
using Colo.Agent.Csi;
using Colo.Agent.Hosting;
using Colo.Agent.Options;
using Colo.Contracts;
using Colo.Linux;

if (args is [AgentChecks.Verb, var pid, .. var peers])
{
    return await NodeCheck.RunAsync(pid, peers);
}

PrivateFile.MakeDefault();
return await AgentOptions.Command().RunAsync(args, async options =>
{
    IReadOnlyList<string> warnings = options.Csi.ApplyToProcess();
    using ThreadPoolWatchdog watchdog = new();
    await using WebApplication app = AgentHost.Build(options);
    foreach (string warning in warnings)
    {
        app.Logger.MemoryNotProtected(warning);
    }

    CancellationToken stopping = app.Lifetime.ApplicationStopping;
    try
    {
        await app.RunAsync();
    }
    catch (OperationCanceledException) when (stopping.IsCancellationRequested)
    {
        // A signal or a change of a pool's disk has stopped the agent while it started.
    }
});
