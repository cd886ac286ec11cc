using System.CommandLine;
using System.CommandLine.Completions;

namespace Colo.Cli.Shell;

/// <summary>The shell scripts call this program with the typed words. kubectl does that through the link kubectl_complete-colo.</summary>
internal static class CompletionCommand
{
    /// <summary>The first argument of a completion callback. The typed words follow, ending with the one to complete.</summary>
    public const string CallBack = "__complete";

    /// <summary>kubectl's directive that disables file name completion.</summary>
    private const string NoFiles = ":4";

    private static readonly Dictionary<string, string> Scripts = new(StringComparer.Ordinal)
    {
        ["bash"] =
            """
            _coloctl() {
              local IFS=$'\n'
              COMPREPLY=($(coloctl __complete "${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null))
            }
            complete -F _coloctl coloctl
            """,
        ["zsh"] =
            """
            _coloctl() {
              local -a found
              found=(${(f)"$(coloctl __complete "${(@)words[2,$CURRENT]}" 2>/dev/null)"})
              compadd -a found
            }
            compdef _coloctl coloctl
            """,
        ["fish"] =
            """
            complete -c coloctl -f -a '(coloctl __complete (commandline -opc)[2..] (commandline -ct) 2>/dev/null)'
            """,
    };

    public static Command Create()
    {
        Argument<string> shell = new("shell") { Description = "One of " + string.Join(", ", Scripts.Keys) };
        shell.AcceptOnlyFromAmong([.. Scripts.Keys]);
        Command command = new("completion",
            """
            Print the script that completes commands, options and volume names: source <(coloctl completion bash)

            For `kubectl colo`, put a link named kubectl_complete-colo to coloctl into PATH.
            """)
        {
            shell,
        };
        command.SetAction(parsed => Console.WriteLine(Scripts[parsed.GetValue(shell)!]));
        return command;
    }

    public static int Answer(RootCommand root, string[] words)
    {
        foreach (string candidate in Candidates(root, words))
        {
            Console.WriteLine(candidate);
        }

        if (CalledAs.PluginCompletion)
        {
            Console.WriteLine(NoFiles);
        }

        return ExitCode.Ok;
    }

    internal static IEnumerable<string> Candidates(RootCommand root, string[] words)
    {
        string typed = string.Join(' ', words);
        string word = words.LastOrDefault() ?? "";
        IEnumerable<CompletionItem> all = root.Parse(typed, ColoctlCommand.Syntax).GetCompletions(typed.Length);
        return all.Select(c => c.Label).Where(l => l.StartsWith(word, StringComparison.Ordinal) && l[0] != '/')
            .Distinct(StringComparer.Ordinal).Order(StringComparer.Ordinal);
    }
}
