namespace Colo.Testing;

/// <summary>Runs a program on a pseudo-terminal, using script(1). The output includes all escape sequences.</summary>
public static class Pty
{
    /// <summary>The character that a terminal sends for Ctrl-C.</summary>
    private const char Interrupt = '\x03';

    /// <param name="command">A shell command line.</param>
    /// <param name="environment">Extra variables. By default TERM is xterm-256color and NO_COLOR is unset.</param>
    public static async Task<ToolResult> RunAsync(string command, IReadOnlyDictionary<string, string>? environment = null)
    {
        await using RunningTool tool = Start(command, environment);
        return await tool.WaitAsync();
    }

    /// <summary>
    /// The terminal has 120 columns. The shell execs the program, because it could otherwise die of the program's Ctrl-C.
    /// </summary>
    public static RunningTool Start(string command, IReadOnlyDictionary<string, string>? environment = null, int rows = 40)
    {
        Dictionary<string, string> set = new(StringComparer.Ordinal) { ["TERM"] = "xterm-256color", ["NO_COLOR"] = "" };
        foreach ((string key, string value) in environment ?? new Dictionary<string, string>(StringComparer.Ordinal))
        {
            set[key] = value;
        }

        return RunningTool.Start("script", ["-qefc", $"stty cols 120 rows {rows}; exec {command}", "/dev/null"], set);
    }

    public static async Task PressCtrlCAsync(RunningTool onTerminal)
    {
        await onTerminal.Process.StandardInput.WriteAsync(Interrupt);
        await onTerminal.Process.StandardInput.FlushAsync();
    }
}
