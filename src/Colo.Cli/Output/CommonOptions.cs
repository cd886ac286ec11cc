using System.CommandLine;
using System.CommandLine.Parsing;
using System.Globalization;
using System.Net;
using Colo.Contracts;

namespace Colo.Cli.Output;

internal static class CommonOptions
{
    public static readonly Option<int> Port = new("--port")
    {
        Description = "Listen on this port of 127.0.0.1 (default: a free one)",
        HelpName = "PORT",
        CustomParser = result => ParseNumber(result, "--port", 0, IPEndPoint.MaxPort),
    };

    /// <summary>A timer of .NET counts at most 2^32 milliseconds.</summary>
    private static readonly Duration LongestTimeout = new(TimeSpan.FromDays(49));

    public static Duration ParseTimeout(ArgumentResult result)
    {
        string text = result.Tokens.Count == 1 ? result.Tokens[0].Value : "";
        if (!Duration.TryParse(text, out Duration duration))
        {
            result.AddError($"--timeout: '{text}' is not a duration: {Duration.Allowed}");
        }

        return duration > LongestTimeout ? LongestTimeout : duration;
    }

    public static int ParseNumber(ArgumentResult result, string option, int least, int most)
    {
        string text = result.Tokens.Count == 1 ? result.Tokens[0].Value : "";
        if (!int.TryParse(text, CultureInfo.InvariantCulture, out int number))
        {
            result.AddError($"{option}: '{text}' is not a whole number");
        }
        else if (number < least || number > most)
        {
            result.AddError(FormattableString.Invariant($"{option}: {number} is not between {least} and {most}"));
        }

        return number;
    }

    public static Option<T?> Choice<T>(string description, params string[] names)
        where T : struct, Enum => new(names[0], names[1..])
        {
            Description = description,
            HelpName = string.Join('|', Contracts.Choice.Names<T>()),
            CustomParser = result =>
            {
                string text = result.Tokens.Count == 1 ? result.Tokens[0].Value : "";
                if (Contracts.Choice.Names<T>().FirstOrDefault(n => n.Equals(text, StringComparison.OrdinalIgnoreCase)) is { } name)
                {
                    return Enum.Parse<T>(name);
                }

                result.AddError($"{names[0]}: '{text}' is not one of {string.Join(", ", Contracts.Choice.Names<T>())}");
                return null;
            },
        };

    /// <summary>Makes a combination of options and arguments a syntax error.</summary>
    public static void Refuse(this Command command, Func<CommandResult, bool> isWrong, string error) => command.Validators.Add(result =>
    {
        if (isWrong(result))
        {
            result.AddError(error);
        }
    });

    /// <summary>For validators. They also run after a syntax error, and GetValue would throw then.</summary>
    public static bool IsOn(this CommandResult result, Option option) => result.GetResult(option) is { Implicit: false } given
        && !given.Tokens.Any(token => token.Value.Equals("false", StringComparison.OrdinalIgnoreCase));
}
