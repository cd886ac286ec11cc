using System.Text.Json.Serialization;
using System.Text.RegularExpressions;

namespace Colo.Cli.Ui;

/// <summary>A button. It runs this program again with these arguments, so it does exactly what its command does.</summary>
internal sealed partial record ActionView(string Label, [property: JsonIgnore] IReadOnlyList<string> Arguments)
{
    public string Command => CommandOf(Arguments);

    [GeneratedRegex(@"\A[A-Za-z0-9_./:=-]+\z", RegexOptions.None, matchTimeoutMilliseconds: 1000)]
    private static partial Regex PlainWord { get; }

    /// <summary>Quoted for a shell.</summary>
    public static string CommandOf(IEnumerable<string> arguments) => string.Join(
        ' ', arguments.Select(word => PlainWord.IsMatch(word) ? word : $"'{word.Replace("'", @"'\''")}'").Prepend(CalledAs.Command));
}
