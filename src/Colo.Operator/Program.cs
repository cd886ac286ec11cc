using System.CommandLine;
using Colo.Hosting;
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
    await using WebApplication app = OperatorHost.Build(options);
    await app.RunAsync();
});
