using System.Text;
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
            Write(EnterSecondScreen);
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
        Write(Frame(Terminal.Capture(render, Size(Console.WindowWidth, 80)), Size(Console.WindowHeight, 24)));
    }

    /// <summary>Formats the text as one write that fills <paramref name="height"/> lines without scrolling.</summary>
    internal static string Frame(string text, int height)
    {
        string[] lines = text.TrimEnd('\n').Split('\n');
        int shown = lines.Length <= height ? lines.Length : Math.Max(0, height - 1);
        StringBuilder frame = new(Home);
        for (int i = 0; i < shown; i++)
        {
            frame.Append(i == 0 ? "" : "\r\n").Append(lines[i]).Append(ClearRestOfLine);
        }

        if (shown < lines.Length)
        {
            frame.Append(shown == 0 ? "" : "\r\n").Append($"... {lines.Length - shown} more lines: the window is too short")
                .Append(ClearRestOfLine);
        }

        return frame.Append(ClearRestOfScreen).ToString();
    }

    public void Dispose()
    {
        if (onTerminal)
        {
            Write(LeaveSecondScreen);
            last?.Invoke(Terminal.Output);
        }
    }

    /// <summary>A terminal of unknown size reports 0.</summary>
    private static int Size(int said, int otherwise) => said > 0 ? said : otherwise;

    private static void Write(string text)
    {
        Console.Out.Write(text);
        Console.Out.Flush();
    }
}
