using Spectre.Console;

namespace Colo.Cli.Output;

/// <summary>Redraws like `watch`, and prints the last frame when it is disposed. Without a terminal, frames are appended.</summary>
internal sealed class LiveScreen : IDisposable
{
    // Line wrapping (mode 7) is off on the alternate screen, because a wrapped line would scroll the frame.
    private const string EnterSecondScreen = "\e[?1049h\e[?25l\e[?7l";
    private const string LeaveSecondScreen = "\e[?7h\e[?25h\e[?1049l";
    private const string Home = "\e[H";
    private const string ClearRestOfLine = "\e[K";
    private const string ClearRestOfScreen = "\e[J";

    private readonly bool onTerminal = Terminal.IsTerminal;
    private Action<IAnsiConsole>? last;

    public LiveScreen()
    {
        if (onTerminal)
        {
            Console.Write(EnterSecondScreen);
        }
    }

    public void Show(Action<IAnsiConsole> render)
    {
        if (!onTerminal)
        {
            if (last is not null)
            {
                Console.Out.WriteLine();
            }

            last = render;
            render(Terminal.Output);
            return;
        }

        last = render;
        Console.Write(Frame(Terminal.Capture(render, Size(Console.WindowWidth, 80)), Size(Console.WindowHeight, 24)));
    }

    /// <summary>Formats the text as one write that fills <paramref name="height"/> lines without scrolling.</summary>
    internal static string Frame(string text, int height)
    {
        string[] lines = text.TrimEnd('\n').Split('\n');
        int kept = Math.Max(0, height - 1);
        string[] shown = lines.Length <= height
            ? lines
            : [.. lines[..kept], $"... {lines.Length - kept} more lines: the window is too short"];
        return Home + string.Join("\r\n", shown.Select(line => line + ClearRestOfLine)) + ClearRestOfScreen;
    }

    public void Dispose()
    {
        if (onTerminal)
        {
            Console.Write(LeaveSecondScreen);
            last?.Invoke(Terminal.Output);
        }
    }

    /// <summary>A terminal of unknown size reports 0.</summary>
    private static int Size(int said, int otherwise) => said > 0 ? said : otherwise;
}
