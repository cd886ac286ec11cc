using System.CommandLine;
using System.CommandLine.Help;
using System.CommandLine.Parsing;
using Colo.Cli.VmAccess;

namespace Colo.Cli.Shell;

internal static class SyntaxErrors
{
    /// <summary>An unknown option hides all other errors, because the parser reads it as an argument and blames the next word.</summary>
    public static string[] Of(ParseResult parsed) =>
        parsed.Action is not HelpAction && UnknownOption(parsed) is { } word
            ? [$"{parsed.CommandResult.Command.Name} has no option '{word}'"]
            : [.. parsed.Errors.Select(error => error.Message).Distinct(StringComparer.Ordinal)];

    private static string? UnknownOption(ParseResult parsed)
    {
        HashSet<Token> literal =
            new(parsed.Tokens.SkipWhile(token => token.Type != TokenType.DoubleDash), ReferenceEqualityComparer.Instance);
        return parsed.CommandResult.Children.OfType<ArgumentResult>()
            .Where(result => result.Argument != SshClient.Rest)
            .SelectMany(result => result.Tokens)
            .FirstOrDefault(token => token.Value is ['-', _, ..] && !literal.Contains(token))?.Value;
    }
}
