using System.Text.RegularExpressions;

namespace Colo.Cli;

/// <summary>Makes the commands that a message quotes act on the installation that the message is about.</summary>
internal static partial class QuotedCommands
{
    private static readonly AsyncLocal<string[]?> Options = new();

    /// <summary>The options that select the running command's installation, such as --dir or --context.</summary>
    public static string[] Selection { get => Options.Value ?? []; set => Options.Value = value; }

    [GeneratedRegex(@"\A[A-Za-z0-9_./:=-]+\z", RegexOptions.None, matchTimeoutMilliseconds: 1000)]
    private static partial Regex PlainWord { get; }

    [GeneratedRegex(@"(?<=`)(\w+=\w+ )?(coloctl|kubectl( colo)?) (?<local>local )?[^`]*(?=`)", RegexOptions.ExplicitCapture, 1000)]
    private static partial Regex Quoted { get; }

    /// <summary>Quoted for a shell.</summary>
    public static string Join(IEnumerable<string> words) =>
        string.Join(' ', words.Select(word => PlainWord.IsMatch(word) ? word : $"'{word.Replace("'", @"'\''")}'"));

    /// <summary>Adds <see cref="Selection"/> to each command in backticks that takes these options, and lacks them.</summary>
    public static string Complete(string message) => Selection is not [var first, ..] ? message : Quoted.Replace(message, quoted =>
        quoted.Groups["local"].Success == first.StartsWith("--dir=", StringComparison.Ordinal)
        && !quoted.Value.Contains($" {first.Split('=')[0]}", StringComparison.Ordinal)
            ? $"{quoted.Value} {Join(Selection)}"
            : quoted.Value);
}
