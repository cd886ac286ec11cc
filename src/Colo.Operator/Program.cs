using System.Runtime.InteropServices;
using Colo.Hosting;
using Colo.Kubernetes;
using Colo.Linux;
using Colo.Operator.Crd;
using Colo.Operator.Hosting;
using Colo.Operator.Options;

ProgramCommand<OperatorOptions> program = OperatorOptions.Command();
program.Root.Add(CrdCommand.Create());
return await program.RunAsync(args, async options =>
{
    bool isTerminated = false;
    using PosixSignalRegistration signal = PosixSignalRegistration.Create(PosixSignal.SIGTERM, _ => isTerminated = true);
    await using WebApplication app = OperatorHost.Build(options);
    CancellationToken stopping = app.Lifetime.ApplicationStopping;
    try
    {
        await app.RunAsync();
    }
    catch (OperationCanceledException) when (stopping.IsCancellationRequested)
    {
        // It was stopped while it waited for its CA.
    }

    // After a few exits, the kubelet would wait up to five minutes. Changes of the leader could so leave no standby.
    if (Environment.ExitCode == LeaderElectionService.LostExitCode && !isTerminated)
    {
        OwnProcess.Restart();
    }
});
