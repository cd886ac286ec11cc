using System.Text.RegularExpressions;

namespace Colo.Cli;

/// <summary>Makes the commands that a message quotes act on the installation that the message is about.</summary>
internal static partial class QuotedCommands
{
    private static readonly AsyncLocal<string?> Directory = new();

    /// <summary>The --dir of the running local command. Null for the default.</summary>
    public static string? LocalDirectory { get => Directory.Value; set => Directory.Value = value; }

    [GeneratedRegex(@"\A[A-Za-z0-9_./:=-]+\z", RegexOptions.None, matchTimeoutMilliseconds: 1000)]
    private static partial Regex PlainWord { get; }

    [GeneratedRegex(@"(?<=`)(\w+=\w+ )?(coloctl|kubectl colo) local [^`]*(?=`)", RegexOptions.ExplicitCapture, 1000)]
    private static partial Regex Local { get; }

    [GeneratedRegex("(?<=`)(coloctl|kubectl) [^`]*(?=`)", RegexOptions.ExplicitCapture, 1000)]
    private static partial Regex Any { get; }

    /// <summary>Quoted for a shell.</summary>
    public static string Join(IEnumerable<string> words) =>
        string.Join(' ', words.Select(word => PlainWord.IsMatch(word) ? word : $"'{word.Replace("'", @"'\''")}'"));

    /// <summary>Adds <see cref="LocalDirectory"/> to each local command in backticks.</summary>
    public static string WithDirectory(string message) => LocalDirectory is not { } directory ? message : Local.Replace(
        message, quoted => quoted.Value.Contains(" --dir") ? quoted.Value : $"{quoted.Value} {Join([$"--dir={directory}"])}");

    /// <param name="options">They select a cluster.</param>
    public static string With(string[] options, string message) => Any.Replace(message, quoted => $"{quoted} {Join(options)}".TrimEnd());
}
