using System.Text.Json.Serialization;

namespace Colo.Cli.Ui;

/// <summary>A button. It runs this program again with these arguments, so it does exactly what its command does.</summary>
/// <param name="Obstacle">Why it is not available now.</param>
internal sealed record ActionView(string Label, [property: JsonIgnore] IReadOnlyList<string> Arguments, string? Obstacle = null)
{
    public string Command => CommandOf(Arguments);

    public static string CommandOf(IEnumerable<string> arguments) => $"{CalledAs.Command} {QuotedCommands.Join(arguments)}";
}
