using System.CommandLine;
using System.Runtime.Versioning;
using System.Text.RegularExpressions;
using Colo.Cli;

namespace Colo.Architecture.Tests.Reference;

[SupportedOSPlatform("linux")]
internal static class CommandsPage
{
    public static Page Create()
    {
        RootCommand root = ColoctlCommand.Create();
        Page page = new("Commands", """
            `kubectl colo` and `coloctl` are the same program. `NO_COLOR=1` turns its colours off, and `COLOCTL_TRACE=1` prints the stack
            trace of an unexpected error. `COLO_AGENT` and `COLO_VM_KEEPER` name the programs that `coloctl local` starts.
            Its default directory is `$XDG_STATE_HOME/colo`, or else `~/.local/state/colo`.
            """);
        page.Add("## Exit codes").Table(
            ["code", "meaning"],
            Regex.Matches(root.Description!, @"(?m)^ +(\d+)  (.+)")
                .Select(m => new[] { m.Groups[1].Value, Page.Prose(m.Groups[2].Value) }));
        page.Add("## Cluster options").Table(Header, Visible(root).Select(option => Row(option, root)));
        foreach (Command command in root.Subcommands.Where(command => !command.Hidden))
        {
            Describe(page, command, command.Name, [.. Visible(root)]);
        }

        return page;
    }

    public static IEnumerable<Option> Visible(Command command) =>
        command.Options.Where(option => !option.Hidden && option.Name is not ("--help" or "--version"));

    /// <summary>A default directory is left out, because it depends on the user.</summary>
    public static string DefaultOf(Option option) => Page.Code((option.HasDefaultValue ? option.GetDefaultValue() : null) switch
    {
        null or false or FileSystemInfo => "",
        true => "true",
        string[] texts => string.Join(',', texts),
        var value => value.ToString(),
    });

    private static string[] Header => ["argument or option", "default", "meaning"];

    private static void Describe(Page page, Command command, string path, Option[] cluster)
    {
        string program = path.Split(' ')[0] is "local" or "completion" ? "coloctl" : "kubectl colo";
        Argument[] arguments = [.. command.Arguments.Where(argument => !argument.Hidden)];
        string next = command.Subcommands.Count == 0 ? "" : command.Action is null ? " COMMAND" : " [COMMAND]";
        page.Add($"{(path == command.Name ? "##" : "###")} {path}")
            .Verbatim($"{program} {path}{next}{string.Concat(arguments.Select(argument => " " + Usage(argument)))} [OPTIONS]");
        foreach (string paragraph in command.Description.ShouldNotBeNull(path).Split("\n\n"))
        {
            _ = paragraph.Contains("  ", StringComparison.Ordinal) ? page.Verbatim(paragraph) : page.Add(Page.Prose(paragraph));
        }

        bool takesAll = cluster.All(command.Options.Contains);
        page.Add(command.Aliases.Count > 0 ? $"Other names: {Page.Codes(command.Aliases)}." : "")
            .Table(Header, [.. arguments.Select(Row), .. Visible(command).Except(takesAll ? cluster : []).Select(o => Row(o, command))])
            .Add(takesAll ? "It takes the [cluster options](#cluster-options)." : "");
        foreach (Command child in command.Subcommands.Where(child => !child.Hidden))
        {
            Describe(page, child, $"{path} {child.Name}", cluster);
        }
    }

    private static string Usage(Argument argument)
    {
        string name = argument.Name.ToUpperInvariant() + (argument.Arity.MaximumNumberOfValues > 1 ? "..." : "");
        return argument.Arity.MinimumNumberOfValues == 0 ? $"[{name}]" : name;
    }

    private static string[] Row(Argument argument) =>
    [
        Page.Code(argument.Name.ToUpperInvariant()),
        argument.HasDefaultValue ? Page.Code(argument.GetDefaultValue() as string) : "",
        Page.Prose(argument.Description),
    ];

    private static string[] Row(Option option, Command owner) =>
    [
        Page.Codes([.. option.Aliases, option.ValueType == typeof(bool) ? option.Name : $"{option.Name} {option.HelpName ?? "VALUE"}"]),
        option.Required ? "required" : DefaultOf(option),
        Page.Prose(option.Description) + (option.Recursive && owner.Subcommands.Count > 0 ? " Subcommands take it too." : ""),
    ];
}
