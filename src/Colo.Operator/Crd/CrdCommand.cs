using System.CommandLine;

namespace Colo.Operator.Crd;

/// <summary>`colo-operator crd`.</summary>
public static class CrdCommand
{
    private const string Deprecation =
        "colo-operator: warning: --without-rules is deprecated. Use `colo-operator crd`. Every supported Kubernetes checks the rules";

    public static Command Create()
    {
        Option<bool> markdown = new("--markdown") { Description = "Prints a reference of the fields instead" };
        Option<bool> vm = new("--vm") { Description = "Describes ProtectedVirtualMachine instead" };
        Option<bool> snapshot = new("--snapshot") { Description = "Describes ReplicatedVolumeSnapshot instead" };
        Option<bool> withoutRules = new("--without-rules") { Hidden = true };
        Command command = new("crd", "Prints the custom resource definition of ReplicatedVolume") { markdown, vm, snapshot, withoutRules };
        command.SetAction(parsed =>
        {
            CustomResource resource = parsed.GetValue(vm) ? CustomResource.Vm
                : parsed.GetValue(snapshot) ? CustomResource.Snapshot
                : CustomResource.Volume;
            if (parsed.GetValue(withoutRules))
            {
                Console.Error.WriteLine(Deprecation);
                resource = resource.WithoutRules();
            }

            Console.Out.Write(parsed.GetValue(markdown) ? FieldReference.ToMarkdown(resource) : resource.ToYaml());
        });
        return command;
    }
}
