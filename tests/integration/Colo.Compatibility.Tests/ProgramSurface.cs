using System.CommandLine;
using Colo.Agent.Options;
using Colo.Cli;
using Colo.Hosting;
using Colo.Operator.Crd;
using Colo.Operator.Options;
using Colo.VmKeeper;

namespace Colo.Compatibility.Tests;

/// <summary>The commands, flags and environment variables that the programs' parsers know, with the hidden ones.</summary>
internal static class ProgramSurface
{
    public static IEnumerable<string> Read()
    {
        ProgramCommand<OperatorOptions> @operator = OperatorOptions.Command();
        @operator.Root.Add(CrdCommand.Create());
        return
        [
            .. Of("coloctl", ColoctlCommand.Create(), []),
            .. Of("colo-agent", AgentOptions.Command()),
            .. Of("colo-operator", @operator),
            .. Of("colo-vm-keeper", new ProgramCommand<KeeperOptions>("colo-vm-keeper", "")),
        ];
    }

    private static IEnumerable<string> Of<T>(string name, ProgramCommand<T> program)
        where T : IProgramOptions, new() =>
        [.. Of(name, program.Root, []), .. program.Variables.Select(variable => $"variable {name} {variable}")];

    private static IEnumerable<string> Of(string path, Command command, Option[] inherited)
    {
        Option[] options = [.. inherited, .. command.Options.Where(option => option.Name is not ("--help" or "--version"))];
        return
        [
            $"command {path}",
            .. options.SelectMany(option => option.Aliases.Append(option.Name)).Select(flag => $"flag {path} {flag}"),
            .. command.Subcommands.SelectMany(sub => Of($"{path} {sub.Name}", sub, [.. options.Where(option => option.Recursive)])),
        ];
    }
}
