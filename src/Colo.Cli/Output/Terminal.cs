using System.Globalization;
using Spectre.Console;

namespace Colo.Cli.Output;

/// <summary>Uses colours only on a terminal, so that CI environment variables cannot put escape sequences into a pipe.</summary>
internal static class Terminal
{
    /// <summary>Wide, so that scripts get unwrapped lines.</summary>
    private const int WidthOfAPipe = 250;

    public static IAnsiConsole Output { get; } = Create(new AnsiConsoleOutput(Console.Out), IsTerminal ? null : WidthOfAPipe);

    public static bool IsTerminal => !Console.IsOutputRedirected && Environment.GetEnvironmentVariable("TERM") != "dumb";

    public static string Capture(Action<IAnsiConsole> render, int width)
    {
        using StringWriter text = new(CultureInfo.InvariantCulture) { NewLine = "\n" };
        render(Create(new AnsiConsoleOutput(text), width));
        return text.ToString();
    }

    private static IAnsiConsole Create(IAnsiConsoleOutput output, int? width)
    {
        // Set the capabilities explicitly. Spectre cannot detect them for a captured frame.
        IAnsiConsole console = AnsiConsole.Create(new AnsiConsoleSettings
        {
            Out = output,
            Ansi = IsTerminal ? AnsiSupport.Yes : AnsiSupport.No,
            ColorSystem = Colours(),
            Interactive = InteractionSupport.No,
            Enrichment = new ProfileEnrichment { UseDefaultEnrichers = false },
        });
        if (width is { } columns)
        {
            console.Profile.Width = columns;
        }

        return console;
    }

    private static ColorSystemSupport Colours()
    {
        // An empty NO_COLOR counts as unset (no-color.org). Spectre treats it as set.
        if (!IsTerminal || !string.IsNullOrEmpty(Environment.GetEnvironmentVariable("NO_COLOR")))
        {
            return ColorSystemSupport.NoColors;
        }

        bool many = !string.IsNullOrEmpty(Environment.GetEnvironmentVariable("COLORTERM")) ||
            Environment.GetEnvironmentVariable("TERM")?.Contains("256color", StringComparison.Ordinal) == true;
        return many ? ColorSystemSupport.EightBit : ColorSystemSupport.Standard;
    }
}
