using System.CommandLine;
using Colo.Hosting;
using Colo.Operator.Crd;
using Colo.Operator.Hosting;
using Colo.Operator.Options;

ProgramCommand<OperatorOptions> program = OperatorOptions.Command();
Option<bool> markdown = new("--markdown") { Description = "Prints a reference of the fields instead" };
Command crd = new("crd", "Prints the custom resource definition of ReplicatedVolume") { markdown };
crd.SetAction(parsed => Console.Out.Write(parsed.GetValue(markdown) ? FieldReference.ToMarkdown() : ReplicatedVolumeCrd.ToYaml()));
program.Root.Add(crd);
return await program.RunAsync(args, async options =>
{
    await using WebApplication app = OperatorHost.Build(options);
    await app.RunAsync();
});
