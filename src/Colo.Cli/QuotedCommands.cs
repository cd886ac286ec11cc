using System.Text.RegularExpressions;

namespace Colo.Cli;

/// <summary>Makes the commands that a message quotes act on the installation that the message is about.</summary>
internal static partial class QuotedCommands
{
    private static readonly AsyncLocal<string[]?> Options = new();
    private static readonly AsyncLocal<string?> Scope = new();

    /// <summary>The options that select the running command's installation, such as --dir or --context.</summary>
    public static string[] Selection { get => Options.Value ?? []; set => Options.Value = value; }

    /// <summary>The namespace that the user has named. Only the commands about objects in a namespace get it.</summary>
    public static string? Namespace { get => Scope.Value; set => Scope.Value = value; }

    [GeneratedRegex(@"\A[A-Za-z0-9_./:=-]+\z", RegexOptions.None, matchTimeoutMilliseconds: 1000)]
    private static partial Regex PlainWord { get; }

    [GeneratedRegex(@"(?<=`)(\w+=\w+ )?(coloctl|kubectl( colo)?) (?<local>local )?[^`]*(?=`)", RegexOptions.ExplicitCapture, 1000)]
    private static partial Regex Quoted { get; }

    [GeneratedRegex(
        @"(?<=`)(coloctl|kubectl colo) (vm|snapshot|events|status)\b(?![^`]* -[nA]\b)[^`]*(?=`)", RegexOptions.ExplicitCapture, 1000)]
    private static partial Regex WithoutNamespace { get; }

    /// <summary>Quoted for a shell.</summary>
    public static string Join(IEnumerable<string> words) =>
        string.Join(' ', words.Select(word => PlainWord.IsMatch(word) ? word : $"'{word.Replace("'", @"'\''")}'"));

    /// <summary>Adds <see cref="Namespace"/> and <see cref="Selection"/> to each command in backticks that takes and lacks them.</summary>
    public static string Complete(string message)
    {
        message = Namespace is { } space ? WithoutNamespace.Replace(message, quoted => $"{quoted} {Join(["-n", space])}") : message;
        return Selection is not [var first, ..] ? message : Quoted.Replace(message, quoted =>
            quoted.Groups["local"].Success == first.StartsWith("--dir=", StringComparison.Ordinal)
            && !quoted.Value.Contains($" {first.Split('=')[0]}", StringComparison.Ordinal)
                ? $"{quoted} {Join(Selection)}"
                : quoted.Value);
    }
}
