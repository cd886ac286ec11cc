using System.Runtime.Versioning;
using Colo.Agent.Options;
using Colo.Backup.Options;
using Colo.Hosting;
using Colo.Operator.Options;
using Colo.VmKeeper;
using Microsoft.CodeAnalysis.CSharp.Syntax;

namespace Colo.Architecture.Tests.Reference;

[SupportedOSPlatform("linux")]
internal static class FlagsPage
{
    public static Page Create() => new Page("Flags and environment variables", """
        The chart sets these flags from its [values](helm-values.md). Add others with `agent.extraArgs` and `operator.extraArgs`.
        A flag overrides its environment variables, and the first variable overrides the second.
        """)
        .List("colo-agent", AgentOptions.Command())
        .List("colo-operator", OperatorOptions.Command())
        .List("colo-backup", BackupOptions.Command())
        .List("colo-vm-keeper", new ProgramCommand<KeeperOptions>("colo-vm-keeper", "Supervises the QEMU of one instance of a VM."))
        .Add("## colo-keeper")
        .Verbatim(ProductSource.Nodes<VariableDeclaratorSyntax>("Colo.Keeper")
            .Single(variable => variable.Identifier.Text == "Usage").GetLastToken().ValueText);

    private static Page List<T>(this Page page, string name, ProgramCommand<T> program)
        where T : IProgramOptions, new() =>
        page.Add($"## {name}", Page.Prose(program.Root.Description!.Split('\n')[0]))
            .Table(["flag and variables", "default", "meaning"], ProgramOption.Of(new T(), typeof(T)).Select(option => new[]
            {
                Page.Code($"{option.Syntax.Name} {option.Syntax.HelpName}".TrimEnd())
                    + " <br>" + Page.Codes([.. option.VariablesOf(name)]),
                CommandsPage.DefaultOf(option.Syntax),
                Page.Prose(option.Syntax.Description),
            }));
}
