using System.Text.Json.Serialization;

namespace Colo.Cli.Ui;

/// <summary>A button. It runs this program again with these arguments, so it does exactly what its command does.</summary>
/// <param name="Obstacle">Why it is not available now.</param>
internal sealed record ActionView(string Label, [property: JsonIgnore] IReadOnlyList<string> Arguments, string? Obstacle = null)
{
    /// <summary>The input fields of its dialog.</summary>
    public IReadOnlyList<FieldView> Fields { get; init; } = [];

    public string Command => CommandOf(Arguments);

    public static string CommandOf(IEnumerable<string> arguments) => $"{CalledAs.Command} {QuotedCommands.Join(arguments)}";

    /// <summary>Each value replaces its placeholder, and can become no further argument or option.</summary>
    public string[] ArgumentsWith(Func<FieldView, string?> valueOf)
    {
        string[] filled = [.. Arguments];
        foreach (FieldView field in Fields)
        {
            int at = Arguments.Index().First(word => $"={word.Item}".EndsWith($"={field.Name}", StringComparison.Ordinal)).Index;
            filled[at] = valueOf(field)?.Trim() is [not ('-' or '@' or '~'), ..] value && !value.Any(char.IsControl)
                ? Arguments[at][..^field.Name.Length] + value
                : throw new CommandException(
                    ExitCode.Usage, $"{field.Label}: give one line that does not begin with -, @ or ~. Write paths in full");
        }

        return filled;
    }
}

/// <param name="Name">Its placeholder in the command. The names of objects have no capital letters.</param>
internal sealed record FieldView(string Name, string Label, string Default = "")
{
    /// <summary>Its value is the body of the request.</summary>
    public const string File = "FILE";
}
