using System.Collections;
using System.CommandLine;
using System.CommandLine.Parsing;

namespace Colo.Hosting;

/// <summary>Makes the properties of <typeparamref name="T"/> options. The command line overrides the environment.</summary>
public sealed class ProgramCommand<T>
    where T : IProgramOptions, new()
{
    private readonly string program;
    private readonly ProgramOption[] options;

    public ProgramCommand(string program, string purpose)
    {
        this.program = program;
        options = [.. ProgramOption.Of(new T(), typeof(T))];
        Root = new($"{purpose}\n\nEach option can also be set in the environment: --{options[0].Name} is {Variables.First()}.");
        foreach (ProgramOption option in options)
        {
            Root.Add(option.Syntax);
        }
    }

    public RootCommand Root { get; }

    /// <summary>The environment variables that are read.</summary>
    public IEnumerable<string> Variables => options.SelectMany(option => option.VariablesOf(program));

    public T Read(IReadOnlyList<string> arguments, IDictionary? environment = null) => Read(Root.Parse(arguments), environment);

    public async Task<int> RunAsync(string[] arguments, Func<T, Task> run)
    {
        Root.SetAction(async (parsed, _) =>
        {
            await run(Read(parsed, environment: null));
            return Environment.ExitCode;
        });
        try
        {
            ParseResult parsed = Root.Parse(arguments);
            RequireNoErrors(parsed);

            // The program's host handles signals itself.
            return await parsed.InvokeAsync(
                new InvocationConfiguration { EnableDefaultExceptionHandler = false, ProcessTerminationTimeout = null });
        }
        catch (Exception e) when (e is OptionsException or IOException)
        {
            await Console.Error.WriteLineAsync($"{program}: {e.Message}");
            return 1;
        }
    }

    private T Read(ParseResult parsed, IDictionary? environment)
    {
        RequireNoErrors(parsed);
        environment ??= Environment.GetEnvironmentVariables();
        T read = new();
        List<string> faults = [];
        foreach (ProgramOption option in options)
        {
            if (Given(option, parsed, environment) is { } texts && option.Set(read, texts) is { } fault)
            {
                faults.Add(fault);
            }
        }

        faults.AddRange(read.Faults());
        return faults.Count == 0 ? read : throw new OptionsException(faults);
    }

    private string[]? Given(ProgramOption option, ParseResult parsed, IDictionary environment) =>
        parsed.GetResult(option.Syntax) is { Implicit: false } result
            ? [.. result.Tokens.Select(t => t.Value)]
            : option.VariablesOf(program)
                .Select(name => environment[name] is string { Length: > 0 } set ? option.Split(set) : null)
                .FirstOrDefault(texts => texts is not null);

    private void RequireNoErrors(ParseResult parsed)
    {
        if (parsed.Errors.Count > 0)
        {
            throw new OptionsException(
            [
                .. parsed.Errors.Select(e => e.Message.TrimEnd('.')).Distinct(StringComparer.Ordinal),
                $"`{program} --help` shows all options",
            ]);
        }
    }
}
