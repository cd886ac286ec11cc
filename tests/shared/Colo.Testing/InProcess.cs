using System.Text;

namespace Colo.Testing;

/// <summary>Runs a program's main method in the test's process and captures its console. This saves a second of CPU time a call.</summary>
public static class InProcess
{
    private static readonly RoutingWriter Output = new(Console.Out);
    private static readonly RoutingWriter Error = new(Console.Error);
    private static readonly Lock Parsing = new();

    static InProcess()
    {
        Console.SetOut(Output);
        Console.SetError(Error);
    }

    /// <param name="program">Is started instead if the tests run on a terminal, which <paramref name="main"/> would detect.</param>
    public static async Task<ToolResult> RunAsync(string program, Func<string[], Task<int>> main, string[] arguments)
    {
        if (!Console.IsOutputRedirected)
        {
            return await Tool.RunAsync(program, arguments);
        }

        await using StringWriter output = new(), error = new();
        (Output.Target.Value, Error.Target.Value) = (output, error);
        int code = await Task.Run(() =>
        {
            // The calls share the parser's static options.
            lock (Parsing)
            {
                return main(arguments);
            }
        }).WaitAsync(Tool.DefaultTimeout);
        return new($"{program} {string.Join(' ', arguments)}", code, output.ToString(), error.ToString());
    }

    private sealed class RoutingWriter(TextWriter original) : TextWriter
    {
        public AsyncLocal<TextWriter?> Target { get; } = new();

        public override Encoding Encoding => original.Encoding;

        public override void Write(char value) => (Target.Value ?? original).Write(value);

        public override void Write(string? value) => (Target.Value ?? original).Write(value);
    }
}
