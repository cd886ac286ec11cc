using System.CommandLine;

namespace Colo.Operator.Crd;

/// <summary>`colo-operator crd`.</summary>
public static class CrdCommand
{
    public static Command Create()
    {
        Option<bool> markdown = new("--markdown") { Description = "Prints a reference of the fields instead" };
        Option<bool> vm = new("--vm") { Description = "Describes ProtectedVirtualMachine instead" };
        Option<bool> snapshot = new("--snapshot") { Description = "Describes ReplicatedVolumeSnapshot instead" };
        Option<bool> standby = new("--standby") { Description = "Describes Standby instead" };
        Command command = new("crd", "Prints the custom resource definition of ReplicatedVolume") { markdown, vm, snapshot, standby };
        command.SetAction(parsed =>
        {
            CustomResource resource = parsed.GetValue(vm) ? CustomResource.Vm
                : parsed.GetValue(snapshot) ? CustomResource.Snapshot
                : parsed.GetValue(standby) ? CustomResource.Standby
                : CustomResource.Volume;

            Console.Out.Write(parsed.GetValue(markdown) ? FieldReference.ToMarkdown(resource) : resource.ToYaml());
        });
        return command;
    }
}
