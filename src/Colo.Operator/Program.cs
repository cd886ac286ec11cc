using System.CommandLine;
using System.Runtime.InteropServices;
using Colo.Hosting;
using Colo.Kubernetes;
using Colo.Linux;
using Colo.Operator.Crd;
using Colo.Operator.Hosting;
using Colo.Operator.Options;

ProgramCommand<OperatorOptions> program = OperatorOptions.Command();
Option<bool> markdown = new("--markdown") { Description = "Prints a reference of the fields instead" };
Option<bool> vm = new("--vm") { Description = "Describes ProtectedVirtualMachine instead" };
Command crd = new("crd", "Prints the custom resource definition of ReplicatedVolume") { markdown, vm };
crd.SetAction(parsed =>
{
    CustomResource resource = parsed.GetValue(vm) ? CustomResource.Vm : CustomResource.Volume;
    Console.Out.Write(parsed.GetValue(markdown) ? FieldReference.ToMarkdown(resource) : resource.ToYaml());
});
program.Root.Add(crd);
return await program.RunAsync(args, async options =>
{
    bool isTerminated = false;
    using PosixSignalRegistration signal = PosixSignalRegistration.Create(PosixSignal.SIGTERM, _ => isTerminated = true);
    await using WebApplication app = OperatorHost.Build(options);
    await app.RunAsync();

    // After a few exits, the kubelet would wait up to five minutes. Short API outages could so leave no operator to fail over.
    if (Environment.ExitCode == LeaderElectionService.LostExitCode && !isTerminated)
    {
        OwnProcess.Restart();
    }
});
